package qdrantname

import (
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestStoredNamesNeverChange(t *testing.T) {
	for name, want := range map[string]string{
		"notes-1.2":               "notes-1.2",
		"_q.notes":                "_q.notes",
		"_q.a-2e.b":               "_q.a-2e.b",
		"_q.-2E":                  "_q.-2E",
		"...":                     "_q.-2E-2E-2E",
		"_q.-":                    "_q.-",
		"knowledge_Support Agent": "_q.knowledge_Support.Agent",
		"ana@example.org":         "_q.ana-40example-2Eorg",
		"Rédacteur\n":             "_q.R-C3-A9dacteur-0A",
		"-a+b~c%":                 "_q.-2Da-2Bb-7Ec-25",
		strings.Repeat("a", 128):  strings.Repeat("a", 128),
		strings.Repeat(" ", 125):  "_q." + strings.Repeat(".", 125),
	} {
		if got, err := Stored("collection", name); got != want || err != nil {
			t.Errorf("%q is stored as %q, want %q: %v", name, got, want, err)
		}
		if got := Shown(want); got != name {
			t.Errorf("%q is shown as %q, want %q", want, got, name)
		}
	}
}

func TestNamesThatCannotBeStored(t *testing.T) {
	for name, words := range map[string]string{
		"":                       "must be a name",
		".":                      "must not be",
		"..":                     "must not be",
		"a/b":                    "without '/'",
		"a\xff":                  "UTF-8",
		strings.Repeat("a", 129): "129 bytes",
		strings.Repeat("é", 21):  "129 once escaped",
	} {
		if got, err := Stored("collection", name); err == nil || !strings.Contains(err.Error(), words) {
			t.Errorf("%q is stored as %q: %v; want an error with %q", name, got, err, words)
		}
	}
}

// The names are all those of up to five pieces that have a meaning in the encoding.
func TestEscapedNamesShareNoCollection(t *testing.T) {
	pieces := []string{prefix, " ", ".", "-", "+", "%", "2E", "a"}
	names := []string{""}
	for range 5 {
		var longer []string
		for _, name := range names {
			for _, piece := range pieces {
				longer = append(longer, name+piece)
			}
		}
		names = longer
		for _, name := range names {
			if isDotSegment(name) {
				continue
			}
			stored, err := Stored("collection", name)
			if err != nil || snippet.ValidateName("", stored) != nil {
				t.Fatalf("%q is stored as %q: %v", name, stored, err)
			}
			shown := Shown(stored)
			if stored != name && shown != name {
				t.Fatalf("%q is stored as %q, which is shown as %q", name, stored, shown)
			}
			if again, _ := Stored("collection", shown); again != stored {
				t.Fatalf("%q is shown as %q, which leads to %q", stored, shown, again)
			}
		}
	}
}
