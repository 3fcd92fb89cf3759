package write

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/files/sandbox"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const testWindow = 256

// wordModel is a node without collections, and a model to which each word is perWord tokens.
type wordModel struct {
	Backend
	Embedders
	Memory
	perWord int
	onCount func()
}

type emptyView struct{ query.View }

func (emptyView) Collection(string) (*snippet.Collection, error) { return nil, nil }
func (emptyView) Close()                                         {}

func (wordModel) View(context.Context, contract.Consistency) (query.View, error) {
	return emptyView{}, nil
}

func (wordModel) FileLimit() int64 { return 4 << 20 }

func (m wordModel) TokenLimit(string) (int, func(title, text string) int) {
	return testWindow, func(title, text string) int {
		if m.onCount != nil {
			m.onCount()
		}
		return m.perWord * len(strings.Fields(title+" "+text))
	}
}

func (m wordModel) split(ctx context.Context, title, text string) (snippets []string, err error) {
	w := New(m, Options{Embedders: m, Memory: m, Parser: sandbox.NewPool(sandbox.Options{}), MaxTimeout: time.Minute})
	in := &wire.DocumentInput{Title: title, Content: wire.Content{text}, Split: true}
	put, err := w.Begin(ctx, Request{Collection: "c"}).Build.PutDocument("d", in)
	for _, s := range put.GetPutDocument().GetSnippets() {
		snippets = append(snippets, s.GetContent())
	}
	return snippets, err
}

// 400 words in 2 KB.
var sentences = strings.Repeat("This is what they have said about the same thing. ", 40)

func TestALongTitleDoesNotShredTheText(t *testing.T) {
	for _, words := range []int{200, 250, 260, 800} {
		snippets, err := wordModel{perWord: 1}.split(t.Context(), strings.Repeat("word ", words), sentences)
		if err != nil || len(snippets) > 8 {
			t.Errorf("a title of %d words: %d snippets, %v", words, len(snippets), err)
		}
	}
}

func TestSnippetsWithMoreTokensThanEstimatedAreCut(t *testing.T) {
	const perWord = 4
	snippets, err := wordModel{perWord: perWord}.split(t.Context(), "A title", sentences)
	words := 0
	for _, s := range snippets {
		n := len(strings.Fields(s))
		if words += n; perWord*(2+n) > testWindow {
			t.Errorf("a snippet has %d words", n)
		}
	}
	if err != nil || words != 400 {
		t.Errorf("the snippets have %d words, %v", words, err)
	}
}

func TestSplittingEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	counted := 0
	model := wordModel{perWord: 1, onCount: func() { counted++; cancel() }}
	if _, err := model.split(ctx, "", strings.Repeat(sentences, 7)); !errors.Is(err, contract.ErrExpired) ||
		counted != 1 {
		t.Errorf("%v, after %d snippets", err, counted)
	}
}
