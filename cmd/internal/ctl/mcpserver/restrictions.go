package mcpserver

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// An unknown argument is ignored, unless it may have been meant to restrict what a call destroys. Its name tells: it
// speaks of a limit, a dry run, ids, an owner, a filter, a time, or another way to write. The TypeScript client has the
// same lists, apart from the ways to write, and httpapi/clients/option-names.json tests both.
var (
	// restrictingStem matches anywhere in a name, so that it needs no separators.
	restrictingStem = anyOf(
		"limit ^max count offset cursor keep retain retention skip",
		"dry preview simulat pretend whatif noop only",
		"uuid identifier prefix except exclu includ",
		"owne user tenant agent scope namespace",
		"filter where meta query match condition criteri predicate select revision",
		"before after since until created updated modified older newer oldest newest latest expir cutoff timestamp",
		"append prepend merge patch insert concat extend partial preserv exist absent archiv trash passage snippet",
	)
	// restrictingWord matches whole words, because these are also parts of harmless ones, as "id" is of "provider".
	restrictingWord = regexp.MustCompile("^(" + anyOf(
		"n k max min top topk first last take most size cap num number",
		"test(run|mode)? check plan validate",
		"(doc|document|memory)?id(list)? key doc document",
		"tag if unless",
		"(start|end|from|to|date|min)?(time|date|age)(range)? at from to start end range period when ttl",
		"second minute hour day week month year",
		"mode action op operation method strategy command add update edit soft old new find text content part line",
		"index position section field version history",
	).String() + ")s?$")
	// consent matches a switch that asks for the destruction if it is true, and forbids it otherwise.
	consent = regexp.MustCompile(`^(confirm|force|overwrite|replace|upsert|permanent|hard|commit|execute|apply)`)
	negated = regexp.MustCompile(`^(no|not|dont|donot|never)(overwrite|replace|delete|clobber)`)

	nameWords = regexp.MustCompile(`[A-Z]?[a-z]+|[A-Z]+s?`)
)

// anyOf compiles alternatives that are separated by spaces.
func anyOf(lines ...string) *regexp.Regexp {
	return regexp.MustCompile(strings.ReplaceAll(strings.Join(lines, " "), " ", "|"))
}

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
	key := argumentKey(name)
	if restrictingStem.MatchString(key) || negated.MatchString(key) {
		return true
	}
	if consent.MatchString(key) && !strings.EqualFold(string(unquoted(value)), "true") {
		return true
	}
	return slices.ContainsFunc(append(nameWords.FindAllString(name, -1), key), func(word string) bool {
		return restrictingWord.MatchString(strings.ToLower(word))
	})
}
