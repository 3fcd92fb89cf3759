package files

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
)

// ignoreRules has the patterns of .gitignore files, by the absolute path of their folder. See gitignore(5).
type ignoreRules map[string][]ignoreRule

type ignoreRule struct {
	pattern     string // in the syntax of doublestar
	anchored    bool   // the pattern is for the path below the folder, not for the name
	negated     bool
	foldersOnly bool
}

// rulesAbove returns the rules that a folder inherits from the repository that it is in.
func rulesAbove(dir string) (ignoreRules, error) {
	rules := ignoreRules{}
	var unread error
	for at := dir; ; at = filepath.Dir(at) {
		_, err := os.Lstat(filepath.Join(at, ".git"))
		isTop := err == nil
		if isTop { // it is read first, because the last rule decides, and .gitignore takes precedence
			unread = cmp.Or(unread, rules.read(at, ".git/info/exclude"))
		}
		if at != dir { // the walk reads the folder's own file
			unread = cmp.Or(unread, rules.read(at, ".gitignore"))
		}
		if isTop {
			return rules, unread
		}
		if at == filepath.Dir(at) {
			return ignoreRules{}, nil // it is in no repository
		}
	}
}

// exclusions returns the rules of Options.Exclude for the folder with this absolute path.
func (o *Options) exclusions(dir string) (ignoreRules, error) {
	rules := ignoreRules{}
	for _, pattern := range o.Exclude {
		rule, ok := parseIgnoreRule(strings.TrimPrefix(pattern, "./"))
		if !ok {
			return nil, fmt.Errorf("--exclude %q is no pattern of a .gitignore, such as *.log or /drafts/", pattern)
		}
		rules[dir] = append(rules[dir], rule)
	}
	return rules, nil
}

// archiveRoot stands for the folder in which the paths of an archive's files begin.
const archiveRoot = string(filepath.Separator)

// matchInArchive reports whether a file of an archive, or a folder above it, is ignored.
func (r ignoreRules) matchInArchive(name string) bool {
	file := filepath.Join(archiveRoot, name)
	for at := file; len(r) > 0 && at != filepath.Dir(at); at = filepath.Dir(at) {
		if r.match(at, at != file) {
			return true
		}
	}
	return false
}

// maxIgnoreFile is the size of the largest .gitignore that is read, in bytes.
const maxIgnoreFile = 1 << 20

// read adds the rules of a file in dir, if there is one. A file that can't be read is an error.
func (r ignoreRules) read(dir, name string) error {
	const advice = "it may name files that must not be imported, so repair or remove it"
	name = filepath.Join(dir, name)
	info, err := os.Stat(name)
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	if info.Size() > maxIgnoreFile {
		return fmt.Errorf("%s has more than %d bytes; %s", name, maxIgnoreFile, advice)
	}
	raw, err := os.ReadFile(name)
	if err != nil {
		return fmt.Errorf("%w; %s", err, advice)
	}
	text, _ := io.ReadAll(UTF8(bytes.NewReader(raw)))
	for line := range strings.Lines(textenc.UnixLineEnds(string(text))) {
		if rule, ok := parseIgnoreRule(validName(strings.TrimSuffix(line, "\n"))); ok {
			r[dir] = append(r[dir], rule)
		}
	}
	return nil
}

// literalBraces escapes braces, which are alternatives for doublestar, but plain characters for git.
var literalBraces = strings.NewReplacer(`\\`, `\\`, `\{`, `\{`, `\}`, `\}`, "{", `\{`, "}", `\}`)

// manyStars matches three or more stars. git reads them as two, but doublestar doesn't.
var manyStars = regexp.MustCompile(`\*{3,}`)

// parseIgnoreRule returns false for an empty line, a comment, and a pattern that is not valid.
func parseIgnoreRule(line string) (rule ignoreRule, ok bool) {
	trimmed := strings.TrimRight(line, " ")
	if strings.HasSuffix(trimmed, `\`) && trimmed != line {
		trimmed += " " // a backslash keeps the space after it
	}
	if trimmed == "" || trimmed[0] == '#' {
		return rule, false
	}
	line, rule.negated = strings.CutPrefix(trimmed, "!")
	line, rule.foldersOnly = strings.CutSuffix(line, "/")
	line = manyStars.ReplaceAllString(line, "**")
	rule.anchored = strings.Contains(line, "/")
	if strings.HasSuffix(line, "/**") {
		line += "/*" // for git it means what is inside the folder, without the folder
	}
	rule.pattern = literalBraces.Replace(strings.TrimPrefix(line, "/"))
	return rule, doublestar.ValidatePattern(rule.pattern)
}

// match reports whether the file or folder with this absolute path is ignored. The last rule of the nearest folder
// decides.
func (r ignoreRules) match(name string, isFolder bool) bool {
	if len(r) == 0 {
		return false
	}
	base := filepath.Base(name)
	for dir := filepath.Dir(name); ; dir = filepath.Dir(dir) {
		below := strings.TrimPrefix(filepath.ToSlash(name[len(dir):]), "/")
		for _, rule := range slices.Backward(r[dir]) {
			subject := base
			if rule.anchored {
				subject = below
			}
			applies := isFolder || !rule.foldersOnly
			if applies && doublestar.MatchUnvalidated(rule.pattern, subject) {
				return !rule.negated
			}
		}
		if dir == filepath.Dir(dir) {
			return false
		}
	}
}
