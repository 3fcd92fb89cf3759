package client

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAWarningIsReportedOnce(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", wire.TypeJSON)
		w.Header().Set(wire.HeaderWarning, "no embedder")
		_, _ = w.Write([]byte(`{"hits":[]}`))
	}))
	defer node.Close()
	var warned []string
	cl, err := New([]string{node.URL}, Options{OnWarning: func(text string) { warned = append(warned, text) }})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for _, caller := range []*Client{cl, cl.WithToken("other")} {
		_, meta, err := caller.Search(t.Context(), "c", wire.SearchInput{Text: "x"})
		if err != nil || meta.Warning != "no embedder" {
			t.Errorf("warning %q, error %v", meta.Warning, err)
		}
	}
	if !slices.Equal(warned, []string{"no embedder"}) {
		t.Errorf("OnWarning got %q", warned)
	}
}
