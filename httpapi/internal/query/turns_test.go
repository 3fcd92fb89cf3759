package query

import (
	"context"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// documentView has one document, or none.
type documentView struct {
	View
	owner snippet.Owner
	texts []string
}

func (v documentView) Document(_ uint32, id string) (*snippet.Document, error) {
	if v.texts == nil {
		return nil, nil
	}
	return &snippet.Document{ID: id, Owner: v.owner, SnippetCount: len(v.texts)}, nil
}

func (v documentView) Snippets(_ context.Context, _ uint32, _ *snippet.Document, from, limit int, _ bool) (
	list []snippet.Snippet, _ error,
) {
	for _, content := range v.texts[from : from+limit] {
		list = append(list, snippet.Snippet{Content: content})
	}
	return list, nil
}

func TestThePreviousTurnOfADocumentThatHasChangedSinceTheSearch(t *testing.T) {
	const question, reply = "Bob: When?", "Ana: In May."
	ana, eve := snippet.Owner{Type: "user", ID: "ana"}, snippet.Owner{Type: "user", ID: "eve"}
	hit := &snippet.Hit{Document: snippet.Document{ID: "talk", Owner: ana}, Index: 1, Content: reply}
	for name, c := range map[string]struct {
		view documentView
		want string
	}{
		"appended to":     {documentView{owner: ana, texts: []string{question, reply, "Bob: Good."}}, question},
		"deleted":         {},
		"shortened":       {view: documentView{owner: ana, texts: []string{question}}},
		"rewritten":       {view: documentView{owner: ana, texts: []string{question, "Ana: Never."}}},
		"another owner's": {view: documentView{owner: eve, texts: []string{question, reply}}},
	} {
		if got, err := previousTurn(t.Context(), c.view, &snippet.Collection{}, hit); got != c.want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}
