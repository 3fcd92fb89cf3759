package httpapi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// fakeReranker gives the text "… rank N" the logit N, and misbehaves if the query says so.
type fakeReranker struct{}

func (fakeReranker) CanRead(string) bool         { return true }
func (fakeReranker) Readable(text string) string { return text }

func (fakeReranker) Score(ctx context.Context, query string, texts []string) ([]float32, error) {
	switch {
	case strings.Contains(query, "fails"):
		return nil, errors.New("it is down")
	case strings.Contains(query, "hangs"):
		<-ctx.Done()
		return nil, ctx.Err()
	}
	logits := make([]float32, len(texts))
	for i, text := range texts {
		if _, err := fmt.Sscanf(text, "Title\nword rank %g", &logits[i]); err != nil {
			return nil, err
		}
	}
	return logits, nil
}

func TestReranking(t *testing.T) {
	n := startNode(t, func(o *settings) { o.Reranker = fakeReranker{} })
	const documents = query.RerankDepth + 10
	for i := range documents { // each text is longer than the one before, so its first score is lower
		body := fmt.Sprintf(`{"title":"Title","content":"word rank %d%s"}`, i, strings.Repeat(" pad", i))
		n.want(t, 201, nil, "PUT", fmt.Sprintf("%s/docs/%d", notes, i), body)
	}
	var result wire.SearchResult
	search := func(fields string) (ids []string) {
		t.Helper()
		result = wire.SearchResult{}
		n.want(t, 200, &result, "POST", notes+"/search?timeout=2s", "{"+fields+"}")
		for _, h := range result.Hits {
			ids = append(ids, h.ID)
		}
		return ids
	}
	first := search(`"text":"word","limit":100`)
	want := slices.Clone(first)
	slices.Reverse(want[:query.RerankDepth])
	if got := search(`"text":"word","limit":100,"rerank":true`); len(got) != documents || !slices.Equal(got, want) {
		t.Fatalf("the hits are %v, want %v", got, want)
	}
	for i, h := range result.Hits {
		if i > 0 && h.Score > result.Hits[i-1].Score || (h.RerankScore != nil) != (i < query.RerankDepth) {
			t.Errorf("hit %d has the score %v and the rerank score %v", i, h.Score, h.RerankScore)
		}
	}

	n.want(t, 200, nil, "PUT", notes, `{"rerank":true}`)
	var paged []string
	for offset := 0; offset < documents+7; offset += 7 {
		paged = append(paged, search(fmt.Sprintf(`"text":"word","limit":7,"offset":%d`, offset))...)
	}
	if !slices.Equal(paged, want) {
		t.Errorf("with the collection's setting, the pages have %v, want %v", paged, want)
	}
	for fields, warning := range map[string]string{
		`"text":"word","rerank":false`: "",
		`"text":"word fails"`:          "not reranked: the reranker failed: it is down",
		`"text":"word hangs"`:          "not reranked: the reranker took more than",
	} {
		got := search(fields + `,"offset":2,"limit":3`)
		if !slices.Equal(got, first[2:5]) || !strings.Contains(result.Warning, warning) {
			t.Errorf("%s: the hits are %v, and the warning is %q", fields, got, result.Warning)
		}
		if slices.Contains(result.WarningCodes, wire.WarningRerankFailed) != (warning != "") {
			t.Errorf("%s: the warning has the codes %q", fields, result.WarningCodes)
		}
	}
	n.want(t, 422, nil, "POST", notes+"/search", `{"vector":[1,2],"rerank":true}`)
	n.want(t, 422, nil, "POST", notes+"/search", `{"text":"word","rerank":true,"diversity":0.5}`)
}

// recordingReranker passes on the texts that it gets.
type recordingReranker chan []string

func (recordingReranker) CanRead(string) bool         { return true }
func (recordingReranker) Readable(text string) string { return text }

func (r recordingReranker) Score(_ context.Context, _ string, texts []string) ([]float32, error) {
	r <- texts
	return make([]float32, len(texts)), nil
}

func TestATurnIsRerankedAfterTheEndOfThePreviousOne(t *testing.T) {
	got := make(recordingReranker, 1)
	n := startNode(t, func(o *settings) { o.Reranker = got })
	n.want(t, 201, nil, "PUT", notes, `{"ids":"per_owner"}`)
	end := strings.Repeat("é", 120)
	for owner, content := range map[string]string{
		"ana": `["Ana: word one","Bob: Long, ` + end + `","Ana: word two","word three","Note: word four"]`,
		"eve": `["Eve: secret","Eve: secret","Ana: word two"]`,
	} {
		n.want(t, 201, nil, "PUT", notes+"/docs/talk",
			`{"title":"T","owner":{"type":"user","id":"`+owner+`"},"content":`+content+`}`)
	}
	n.want(t, 200, nil, "POST", notes+"/search", `{"text":"word","rerank":true,"owners":[{"type":"user","id":"ana"}]}`)
	want := []string{"T\nAna: word one", "T\nNote: word four", "T\nword three", "T\n" + end + "\nAna: word two"}
	if texts := slices.Sorted(slices.Values(<-got)); !slices.Equal(texts, want) {
		t.Errorf("the reranker got %q, want %q", texts, want)
	}
}

func TestRerankingWithoutAReranker(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes, `{"rerank":true}`)
	n.want(t, 201, nil, "PUT", notes+"/docs/d", `{"content":"word"}`)
	for body, status := range map[string]int{`{"text":"word"}`: 200, `{"text":"word","rerank":true}`: 422} {
		a := n.do(t, "POST", notes+"/search", body)
		if a.status != status || !strings.Contains(string(a.body), "--reranker") {
			t.Errorf("%s: %d %s", body, a.status, a.body)
		}
	}
}

func TestTheAlphaOfACollection(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes+"/docs/text", `{"snippets":[{"content":"word","vector":[0,1]}]}`)
	n.want(t, 201, nil, "PUT", notes+"/docs/vector", `{"snippets":[{"content":"other","vector":[1,0]}]}`)
	for _, c := range []struct{ setting, search, best string }{
		{"0.1", "", "text"}, {"0.9", "", "vector"}, {"0.9", `,"alpha":0.1`, "text"},
	} {
		n.want(t, 200, nil, "PUT", notes, `{"alpha":`+c.setting+`}`)
		var result wire.SearchResult
		n.want(t, 200, &result, "POST", notes+"/search", `{"text":"word","vector":[1,0]`+c.search+`}`)
		if len(result.Hits) == 0 || result.Hits[0].ID != c.best {
			t.Errorf("%+v: the hits are %+v", c, result.Hits)
		}
	}
	n.want(t, 422, nil, "PUT", notes, `{"alpha":1.5}`)
}
