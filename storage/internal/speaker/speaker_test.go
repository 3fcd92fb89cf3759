package speaker

import (
	"fmt"
	"slices"
	"testing"
)

func TestCut(t *testing.T) {
	for text, want := range map[string]string{
		"Ana: Yes: last week":          "Ana|Yes: last week",
		"Dr. Ana O'Neil: hello":        "Dr. Ana O'Neil|hello",
		"ana_91: hello":                "ana_91|hello",
		"Ольга: привет":                "Ольга|привет",
		"[2026-05-08 10:02] Ana: hi":   "Ana|hi",
		"Ana (8 May, 10:02): hi":       "Ana|hi",
		"**Ana:** hi":                  "Ana|hi",
		"**Ana**: hi":                  "Ana|hi",
		"Speaker 2: hi":                "Speaker 2|hi",
		"Note: hi":                     "",
		"ERROR: no space":              "",
		"Release Notes: none":          "",
		"She told me this: never":      "",
		"One Two Three Four: too long": "",
		"2026: a year":                 "",
		"https://example.com: a link":  "",
		"Title\nAna: hi":               "",
		"Ana:hi":                       "",
		": ":                           "",
		"[: ":                          "",
		"\xff: ":                       "",
		"":                             "",
	} {
		got := ""
		if turn, ok := Cut(text); ok {
			got = turn.Label + "|" + turn.Said
		}
		if got != want {
			t.Errorf("%q is %q, want %q", text, got, want)
		}
	}
}

// named returns what Named finds among some snippets.
func named(t *testing.T, query string, snippets []string) string {
	t.Helper()
	counts, err := Count(query, func(term string) (n int, _ error) {
		for _, text := range snippets {
			if slices.Contains(Terms(text), term) {
				n++
			}
		}
		return n, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	speakers, rest := Named(query, counts, int64(len(snippets)))
	if len(speakers) == 0 && rest == query {
		return ""
	}
	return fmt.Sprintf("%q %s", speakers, rest)
}

func TestNamed(t *testing.T) {
	snippets := slices.Repeat([]string{
		"Ana Silva: I moved.", "Bo: Did you?", "Will: So did I.", "Mark: Me too!", "May: I see.",
		"User: How do I log in?",
		"Assistant: You can't.", "Note: I forgot.", "Q: Why?", "Error: I failed!", "Backup: runs at night.",
	}, 2)
	snippets = append(snippets, "Paris: I love it.", "Ana is a vegetarian.")
	for query, want := range map[string]string{
		"Where does Ana live?":          `["Ana"] Where does live?`,
		"where does ana live":           `["ana"] where does live`,
		"Ana’s job":                     `["Ana"] job`,
		"What is Ana Silva's job?":      `["Ana Silva"] What is job?`,
		"Did Ana tell Bo or ANA?":       `["Ana" "Bo"] Did tell or ?`,
		"What did I tell Bo?":           `["Bo"] What did I tell ?`,
		"What did Will do in May?":      `["Will"] What did do in May?`,
		"What did May do?":              `["May"] What did do?`,
		"Which Mark version do we use?": "",
		"Where is the Mark file?":       "",
		"the book which Bo likes":       `["Bo"] the book which likes`,
		"Will Bo come?":                 `["Bo"] Will come?`,
		"Where is Will?":                `["Will"] Where is ?`,
		"How to mark a file?":           "",
		"how to mark a file":            "",
		"where is the will":             "",
		"what is my mark":               "",
		"who talked to mark":            `["mark"] who talked to`,
		"moved -Ana":                    "",
		"how do I create a user?":       "",
		"how do i create a user?":       "",
		"What does the User want?":      "",
		"Which Note has an Error in Q?": "",
		"When does the Backup run?":     "", // repeated, but neither spoken nor prominent
		"What is in Paris?":             "", // spoken, but only once
	} {
		if got := named(t, query, snippets); got != want {
			t.Errorf("%q: got %s, want %s", query, got, want)
		}
	}
	minutes := []string{"Ana: The parcel came.", "Bo: It was late.", "Ana: It was."}
	if got := named(t, "What came for Ana?", minutes); got == "" {
		t.Error("a prominent speaker needs no first person")
	}
}

func TestSnippetsWithoutTurnsCostOneLookup(t *testing.T) {
	lookups := 0
	counts, err := Count("what did ana tell bo", func(string) (int, error) { lookups++; return 0, nil })
	if counts != nil || err != nil || lookups != 1 {
		t.Errorf("got %v, %v after %d lookups", counts, err, lookups)
	}
}
