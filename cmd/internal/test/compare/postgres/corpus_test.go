package postgres

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// corpus is real English text, so that the text indexes have a real vocabulary.
type corpus struct {
	words     []string // snippets are cut from these
	questions []string // sentences of paragraphs that aren't in words
}

var (
	blankLine   = regexp.MustCompile(`\n\s*\n`)
	sentenceEnd = regexp.MustCompile(`[.?!]( |$)`)
	term        = regexp.MustCompile(`[a-z0-9]+`)
)

// readCorpus reads a text file with blank lines between its paragraphs. Without a file, it takes the comments in Go's
// sources, which everybody has who can build snipdb.
func readCorpus(file string) (*corpus, error) {
	if file == "" {
		paragraphs, err := goComments()
		if err != nil {
			return nil, fmt.Errorf("read Go's sources: %w; name a text file in TEXTS instead", err)
		}
		return newCorpus(paragraphs)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("TEXTS must be a text file: %w", err)
	}
	return newCorpus(blankLine.Split(string(text), -1))
}

// newCorpus shuffles the distinct paragraphs, and holds out every twentieth for the questions.
func newCorpus(paragraphs []string) (*corpus, error) {
	slices.Sort(paragraphs)
	paragraphs = slices.Compact(paragraphs)
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(paragraphs), func(i, j int) {
		paragraphs[i], paragraphs[j] = paragraphs[j], paragraphs[i]
	})
	c := new(corpus)
	for i, paragraph := range paragraphs {
		// Postgres stores neither invalid UTF-8 nor the character 0.
		words := strings.FieldsFunc(strings.ToValidUTF8(paragraph, " "), func(r rune) bool {
			return unicode.IsSpace(r) || unicode.IsControl(r)
		})
		if i%20 != 0 {
			c.words = append(c.words, words...)
			continue
		}
		for _, sentence := range sentenceEnd.Split(strings.Join(words, " "), -1) {
			if n := len(terms(sentence)); n >= 6 && n <= 20 {
				c.questions = append(c.questions, sentence)
			}
		}
	}
	const minWords, minQuestions = 100_000, 100
	if len(c.words) < minWords || len(c.questions) < minQuestions {
		return nil, fmt.Errorf("the text gives %d words and %d questions, but %d and %d are needed: "+
			"name a longer English text in TEXTS, with blank lines between its paragraphs",
			len(c.words), len(c.questions), minWords, minQuestions)
	}
	return c, nil
}

// terms returns the distinct words of a text, in lower case.
func terms(text string) []string {
	all := term.FindAllString(strings.ToLower(text), -1)
	slices.Sort(all)
	return slices.Compact(all)
}

// goComments returns the paragraphs of prose in the comments of Go's standard library and tools.
func goComments() ([]string, error) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return nil, err
	}
	// With the slash, WalkDir follows the symbolic link that some distributions have there.
	sources := strings.TrimSpace(string(root)) + "/src/"
	var paragraphs []string
	err = filepath.WalkDir(sources, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || filepath.Ext(path) != ".go" {
			return err
		}
		source, err := os.ReadFile(path)
		paragraphs = append(paragraphs, proseComments(string(source))...)
		return err
	})
	return paragraphs, err
}

// proseComments returns the paragraphs of a source file's line comments that are sentences, not code or tables.
func proseComments(source string) []string {
	var paragraphs, lines []string
	for line := range strings.Lines(source) {
		if comment, ok := strings.CutPrefix(strings.TrimSpace(line), "// "); ok {
			lines = append(lines, comment)
			continue
		}
		paragraph := strings.Join(lines, " ")
		lines = lines[:0]
		if strings.HasSuffix(paragraph, ".") && !strings.ContainsAny(paragraph, "={}|") {
			paragraphs = append(paragraphs, paragraph)
		}
	}
	return paragraphs
}
