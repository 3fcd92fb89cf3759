package files

import (
	"strings"
	"testing"
)

// idsAndTexts returns the id and the text of each document of a file, or its error.
func idsAndTexts(t *testing.T, name, content string, o Options) string {
	t.Helper()
	var docs []string
	for line := range strings.Lines(read(t, name, content, o)) {
		id, rest, _ := strings.Cut(strings.TrimSpace(line), "|")
		_, rest, _ = strings.Cut(rest, "|")
		text, _, _ := strings.Cut(rest, "|")
		docs = append(docs, strings.TrimSpace(id+" "+text))
	}
	return strings.Join(docs, "; ")
}

func TestAMessageWithItsTextInPartsIsOneDocument(t *testing.T) {
	const slack = `[{"text":"","bot_id":"B","attachments":[{"id":1,"title":"Disk","text":"x",` +
		`"fallback":"Disk is x now"},` +
		`{"id":2,"fields":[{"title":"Host","value":"db7"}]}]},{"text":"y"}]`
	for _, c := range []struct{ name, content, want string }{
		{"Slack's attachments", slack, "f.json:1 Disk⏎⏎x⏎⏎Host⏎⏎db7; f.json:2 y"},
		{"Slack's blocks", `[{"type":"message","blocks":[{"text":{"text":"x"}},{"text":{"text":"y"}}]}]`,
			"f.json:1 x⏎⏎y"},
		{"Slack's files", `[{"text":"","files":[{"id":"F1","title":"Plan"}]}]`, "f.json:1 Plan"},
		{"only a time", `[{"ts":"1700000000.1","attachments":[{"id":1,"text":"x"}]}]`, "f.json:1 x"},
		{"only a fallback", `[{"text":"","attachments":[{"id":1,"fallback":"Disk full"}]}]`, "f.json:1 Disk full"},
		{"Discord", `[{"id":"m","content":"","embeds":[{"id":1,"description":"x"}]}]`, "m x"},
		{"Gemini", `[{"role":"model","parts":[{"text":"x"},{"text":"y"}]}]`, "f.json:1 model: x⏎⏎y"},
		{"Teams", `{"value":[{"id":"m","from":{"user":{"displayName":"Ana"}},"body":{"content":"x"},` +
			`"attachments":[{"id":"a","content":"y"}],"replies":[{"id":"r","from":null,"body":{"content":"z"}}]}]}`,
			"m Ana: x⏎⏎y; r z"},
		{"a body with an id", `[{"id":"m","body":{"id":1,"content":"x"}}]`, "m x"},
		{"a ticket", `[{"id":"t","attachments":[{"id":1,"text":"x"}]}]`, "t x"},
		{"no message", `{"id":"p","user":"ana","files":[{"id":"a","text":"x"},{"id":"b","text":"y"}]}`, "a x; b y"},
		{"an envelope", `{"status":200,"body":{"id":"a","content":"x"}}`, "a x"},
	} {
		if got := idsAndTexts(t, "f.json", c.content, Options{}); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
	if got := idsAndTexts(t, "f.json", slack, Options{Text: []string{"text"}}); got != "f.json:1 x; f.json:2 y" {
		t.Errorf("a named text: got %q", got)
	}
}
