package content

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// searchable is a fake node that answers searches with these hits, and records the last request.
func searchable(t *testing.T, hits ...wire.Hit) (url string, request *string) {
	t.Helper()
	request = new(string)
	url = ctltest.FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
		if r.Method == http.MethodGet {
			return wire.Collection{Snippets: 3}
		}
		body, _ := io.ReadAll(r.Body)
		*request = r.Method + " " + r.URL.String() + " " + string(body)
		return wire.SearchResult{Hits: hits, Exact: true, Unembedded: 3, Warning: "the model is away",
			Required: []string{"raft"}, Excluded: []string{"paxos", "log index"},
			Corrections: []wire.Correction{{From: "teh", To: "the"}}, Understood: &wire.Understood{
				Speakers: []string{"Ana"},
				Around:   &wire.Period{From: &wire.Time{Time: time.Unix(0, 0)}, To: &wire.Time{Time: time.Unix(2*86400, 0)}},
			}}
	})
	return url, request
}

func TestSearchRequests(t *testing.T) {
	url, body := searchable(t)
	dir := t.TempDir()
	numbers, raw := filepath.Join(dir, "v.json"), filepath.Join(dir, "v.f32")
	for file, text := range map[string]string{numbers: " [1, -2.5]\n", raw: "\x00\x00\x80\x3f\x00\x00\x20\xc0"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const vector = `"vector_base64":"AACAPwAAIMA="`
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"read file"}, `{"text":"read file","limit":10,"highlight":true}`},
		{[]string{"read", "the", "--limit", "3", "file"}, `{"text":"read the file","limit":3,"highlight":true}`},
		{[]string{"--vector-file", numbers}, `{"limit":10,` + vector + `}`},
		{strings.Fields("x --min-relevance 0.4 --alpha 0 --recency 30d --around 2026-02"),
			`{"text":"x","limit":10,"alpha":0,"min_relevance":0.4,"recency":"30d",` +
				`"around":{"from":"2026-02-01T00:00:00.000Z","to":"2026-03-01T00:00:00.000Z"},"highlight":true}`},
		{strings.Fields("x --typos=false --rerank=false"), `{"text":"x","typos":false,"limit":10,"rerank":false,"highlight":true}`},
		{strings.Fields("x --now 2026-02-12T08:00:00+09:00 --around yesterday"),
			`{"text":"x","limit":10,"around":{"from":"2026-02-10T15:00:00.000Z","to":"2026-02-11T15:00:00.000Z"},` +
				`"now":"2026-02-12T08:00:00+09:00","highlight":true}`},
		{strings.Fields("x --explain"), `{"text":"x","limit":10,"highlight":true,"explain":true}`},
		{strings.Fields("--like a"), `{"like":{"id":"a"},"limit":10,"highlight":true}`},
		{strings.Fields("--like a --like-owner user/ana --like-index 0"),
			`{"like":{"id":"a","owner":{"type":"user","id":"ana"},"index":0},"limit":10,"highlight":true}`},
		{strings.Fields("x --neighbors 2"), `{"text":"x","limit":10,"highlight":true,"neighbors":2}`},
		{strings.Fields("x --understand=false"), `{"text":"x","understand":false,"limit":10,"highlight":true}`},
		{[]string{"x", "--vector-file", raw, "--mode", "hybrid", "--min-similarity", "0"},
			`{"text":"x","mode":"hybrid","limit":10,"min_similarity":0,"highlight":true,` + vector + `}`},
		{[]string{"x", "--owner", "agent/a,1", "--owner", "user/u/2", "--filter", `{"lang":"en"}`, "--limit", "5",
			"--offset", "2", "--group-by", "document"},
			`{"text":"x","owners":[{"type":"agent","id":"a,1"},{"type":"user","id":"u/2"}],"filter":{"lang":"en"},"limit":5,"offset":2,"group_by":"document","highlight":true}`},
	} {
		got := snipctl(t, url, "", append([]string{"search", "notes"}, c.args...)...)
		want := "POST /v1/collections/notes/search?consistency=linearizable " + c.want
		others := strings.Replace(*body, `"syntax":"operators",`, "", 1)
		if got.Code != cli.ExitOK || others == *body || others != want {
			t.Errorf("%q: %+v\nsent %s\nwant operators and %s", c.args, got, *body, want)
		}
	}
	got := snipctl(t, url, "[3]", "search", "notes", "--vector-file", "-", "--syntax", "plain")
	if got.Code != cli.ExitOK || !strings.Contains(*body, `"AABAQA=="`) || !strings.Contains(*body, `"plain"`) ||
		!strings.Contains(got.ErrOut,
			"no hits\n"+`required "raft" and excluded "paxos", "log index"; --syntax plain searches without operators`+
				"\nsearched for \"the\" instead of \"teh\"; --typos=false searches as typed\n"+
				"understood the speaker \"Ana\" and the period 1970-01-01..1970-01-02; "+
				"--understand=false searches without\n"+
				"warning: the model is away\n3 snippets have no vector") {
		t.Errorf("got %+v, sent %s", got, *body)
	}
}

func TestSearchErrors(t *testing.T) {
	url, body := searchable(t)
	for _, c := range []struct {
		stdin, want string
		args        []string
	}{
		{"", "give a text", nil},
		{"", "give a text", []string{""}},
		{"", "it must be TYPE/ID", []string{"x", "--owner", "a1"}},
		{"", "it is not JSON", []string{"x", "--filter", "lang=en"}},
		{"", "write a day", []string{"x", "--around", "spring"}},
		{"[1,", "is not a JSON vector", []string{"--vector-file", "-"}},
		{"[]", "an empty vector", []string{"--vector-file", "-"}},
		{"\x00\x00\x80", "3 bytes", []string{"--vector-file", "-"}},
		{"", "no such file", []string{"--vector-file", "/does/not/exist"}},
	} {
		got := snipctl(t, url, c.stdin, append([]string{"search", "notes"}, c.args...)...)
		if got.Code == cli.ExitOK || !strings.Contains(got.ErrOut, c.want) || *body != "" {
			t.Errorf("%q: %+v, sent %q", c.args, got, *body)
		}
	}
}

func TestSearchWithoutHitsSaysWhy(t *testing.T) {
	for _, c := range []struct {
		collection wire.Collection
		matching   int // documents that match the filter
		args, want string
	}{
		{wire.Collection{}, 0, "x", "no hits\nthe collection is empty\n"},
		{wire.Collection{Snippets: 9}, 0, "x", "no hits\nthe collection has no embedder"},
		{wire.Collection{Snippets: 9, Embedder: "m"}, 0, "x", "no hits\nthe collection has no vectors yet\n"},
		{wire.Collection{Snippets: 9, Embedder: "m", Embedded: 9}, 0, "x", "no hits\n"},
		{wire.Collection{Snippets: 9}, 0, "x --mode text", "no hits\n"},
		{wire.Collection{Snippets: 9}, 0, `x --filter {"a":1}`, "no hits\nthe filter matches no document\n"},
		{wire.Collection{Snippets: 9}, 1, `x --filter {"a":1}`, "no hits\nthe collection has no embedder"},
	} {
		url := ctltest.FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
			switch {
			case r.Method == http.MethodPost:
				return wire.SearchResult{Exact: true}
			case strings.HasSuffix(r.URL.Path, "/docs"):
				return wire.DocumentList{Items: make([]wire.Document, c.matching)}
			}
			return c.collection
		})
		got := snipctl(t, url, "", append([]string{"search", "notes"}, strings.Fields(c.args)...)...)
		if got.Code != cli.ExitOK || !strings.HasPrefix(got.ErrOut, c.want) ||
			c.want == "no hits\n" && got.ErrOut != c.want {
			t.Errorf("%s in %+v: %+v, want %q", c.args, c.collection, got, c.want)
		}
	}
}

// A search that finds words only says so, unless the user wants that.
func TestSearchWithoutVectorsSaysSo(t *testing.T) {
	similarity := 0.5
	for _, c := range []struct {
		hit        wire.Hit
		embedder   string
		args, want string
	}{
		{wire.Hit{ID: "d"}, "", "x", "the collection has no embedder, so only the words were searched, " +
			"not their meaning\n" +
			"to search by meaning, start the nodes with --model, and run: " +
			"snipctl collection update notes --embedder local\n"},
		{wire.Hit{ID: "d"}, "", "x --mode text", ""},
		{wire.Hit{ID: "d", Similarity: &similarity}, "m", "x", ""},
	} {
		url := ctltest.FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
			if r.Method == http.MethodPost {
				return wire.SearchResult{Exact: true, Hits: []wire.Hit{c.hit}}
			}
			return wire.Collection{Snippets: 9, Embedder: c.embedder}
		})
		got := snipctl(t, url, "", append([]string{"search", "notes"}, strings.Fields(c.args)...)...)
		if got.Code != cli.ExitOK || got.ErrOut != c.want {
			t.Errorf("%s: %+v, want %q", c.args, got, c.want)
		}
	}
}

// Hits are shown as plain text: no HTML, and no control characters that a terminal would obey.
func TestHitTable(t *testing.T) {
	hits := []wire.Hit{
		{ID: "d\x1b[2J", Index: 4, Score: 1.25, Relevance: 0.8, Content: "…", Highlights: []string{
			"… a &lt;b&gt; <em>word</em> &amp;amp; &#27;[31m\u009b1m\u202e …", "… <em>more</em>\nlines",
		}},
		{ID: "d2", Score: 0.5, Content: "found by its vector <em>" + strings.Repeat("x", 500)},
	}
	url, _ := searchable(t, hits...)
	got := snipctl(t, url, "", "search", "notes", "word")
	want := " SCORE  DOCUMENT  INDEX  RELEVANCE  TEXT\n" +
		"1.2500  d�[2J         4       0.80  … a <b> word &amp; �[31m�1m� … more lines\n" +
		"0.5000  d2            0       0.00  found by its vector <em>" + strings.Repeat("x", shownText-25) + "…\n"
	if got.Code != cli.ExitOK || got.Out != want {
		t.Errorf("got\n%s\nwant\n%s", got.Out, want)
	}
	if text := hitText(&hits[0],
		true); text != "… a <b> \x1b[1mword\x1b[0m &amp; �[31m�1m� … \x1b[1mmore\x1b[0m lines" {
		t.Errorf("for a terminal: %q", text)
	}
	got = snipctl(t, url, "", "-o", "json", "search", "notes", "word")
	var back wire.SearchResult
	if err := json.Unmarshal([]byte(got.Out), &back); err != nil ||
		back.Hits[0].Highlights[0] != hits[0].Highlights[0] ||
		strings.ContainsAny(got.Out, "\x1b\u009b") {
		t.Errorf("JSON: %v, %q", err, got.Out)
	}
}

func TestSearchRefusesAUsersTimeWithoutAnOffset(t *testing.T) {
	url, body := searchable(t)
	for _, now := range []string{"2026-02-12T08:00:00", "2026-02-12", ""} {
		got := snipctl(t, url, "", "search", "notes", "x", "--now", now)
		if got.Code != cli.ExitUsage || !strings.Contains(got.ErrOut, "offset") || *body != "" {
			t.Errorf("--now %q: %+v, sent %s", now, got, *body)
		}
	}
}
