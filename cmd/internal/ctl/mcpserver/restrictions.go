package mcpserver

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// An unknown argument is usually ignored. But a call that destroys text is refused if the argument may have been meant
// to restrict the call, as dry_run would. These patterns recognize such an argument by its name, which suggests a
// limit, a dry run, ids, an owner, a filter, a time, or a write mode such as append.
var (
	// restrictingStem matches anywhere in a name, so it also works on names without separators, such as "dryrun".
	restrictingStem = regexp.MustCompile(anyOf(
		"limit ^max count offset cursor keep retain retention skip amount quantity sample preserv protect",
		"dry preview simulat pretend whatif noop only rehears",
		"uuid ids$ identifier prefix except exclu includ without",
		"owne user tenant agent scope namespace",
		"filter where meta query match condition criteri predicate select revision contains pattern regex",
		"before after since until created updated modified older newer oldest newest latest expir cutoff timestamp",
		"earlier later between within recent stale",
		"append prepend merge patch insert concat extend partial exist absent archiv trash passage snippet",
	))
	// These match only as whole words, because they also occur inside harmless words, such as "id" in "provider".
	wholeWords = anyOf(
		"n k max min top first last take most size cap num number page",
		"test testing trial fake mock check plan validate soft (no|not|dont|donot|never)delete",
		"id uid guid pk key doc document",
		"tag if unless not omit ignore search q",
		"time date age at from to start end range period window when ttl old asof",
		"second minute hour day week month year",
		"mode action op operation method strategy command add update edit new find text content part line",
		"index position section field version history",
	)
	// fillers are harmless alone, but may be joined to one of wholeWords without a separator, as "batch" is in
	// "batchsize".
	fillers = anyOf("is per up prior ago run mode batch list row item record session memory")
	// restrictingWord is large, so it isn't compiled at each start of snipctl.
	restrictingWord = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(fmt.Sprintf("^(%[1]s)*(%[2]s)s?((%[2]s|%[1]s)s?)*$", fillers, wholeWords))
	})
	// aboutRequest matches names that have a restricting word, but describe the request and not its memories.
	aboutRequest = regexp.MustCompile(
		`^((request|trace|span|correlation)id|idempotencykey|useragent|max(retries|attempts))$`)
	// consent matches a boolean argument, such as confirm, that permits the destruction if it is true and forbids it
	// otherwise.
	consent = regexp.MustCompile(`^(confirm|force|overwrite|replace|upsert|permanent|hard|commit|execute|apply)`)
	negated = regexp.MustCompile(`^(no|not|dont|donot|never)(overwrite|replace|clobber)`)

	nameWords = regexp.MustCompile(`[A-Z]?[a-z]+|[A-Z]+s?`)
)

// anyOf returns the pattern for alternatives that are separated by spaces.
func anyOf(lines ...string) string { return strings.ReplaceAll(strings.Join(lines, " "), " ", "|") }

// restrictions returns the names of the unknown arguments that a call must not ignore if it destroys text.
func restrictions(unknown map[string]json.RawMessage) (names []string) {
	for name, value := range unknown {
		if restricts(name, value) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func restricts(name string, value json.RawMessage) bool {
	words := nameWords.FindAllString(name, -1)
	if len(words) == 0 {
		return true // a name without words can't be shown to be harmless
	}
	key := strings.ToLower(strings.Join(words, ""))
	if aboutRequest.MatchString(key) {
		return false
	}
	if restrictingStem.MatchString(key) || negated.MatchString(key) || isTypo(key) {
		return true
	}
	if consent.MatchString(key) && !strings.EqualFold(string(unquoted(value)), "true") {
		return true
	}
	return slices.ContainsFunc(append(words, key), func(word string) bool {
		return restrictingWord().MatchString(strings.ToLower(word))
	})
}

// isTypo reports whether key is one of the commonest restrictions, with a letter missing, added, changed or moved.
func isTypo(key string) bool {
	for _, word := range []string{"where", "filter", "owner", "limit", "dryrun", "append"} {
		if len(key) > len(word)+1 { // the variants of a long name would take much memory
			continue
		}
		for _, variant := range variants(key) {
			if slices.Contains(variants(word), variant) {
				return true
			}
		}
	}
	return false
}

// variants returns a word, and its forms with one letter left out.
func variants(word string) []string {
	forms := []string{word}
	for i := range len(word) {
		forms = append(forms, word[:i]+word[i+1:])
	}
	return forms
}
