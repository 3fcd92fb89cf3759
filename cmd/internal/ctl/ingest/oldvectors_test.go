package ingest_test

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// tunedModel is a model server whose weights can change while its name stays.
type tunedModel struct {
	weights, texts atomic.Int64
	// isQuantized clears the low four bits of each component, which keeps the cosine between 0.95 and 0.999.
	isQuantized, isDown atomic.Bool
}

func (m *tunedModel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in struct{ Input []string }
	if json.NewDecoder(r.Body).Decode(&in) != nil || m.isDown.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	var data []any
	for i, text := range in.Input {
		m.texts.Add(1)
		var vector []int8
		for _, b := range sha256.Sum256(fmt.Append(nil, m.weights.Load(), text)) {
			if m.isQuantized.Load() {
				b &^= 0x0f
			}
			vector = append(vector, int8(b))
		}
		data = append(data, map[string]any{"index": i, "embedding": vector})
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"data": data})
}

func serveWithModel(t *testing.T, model http.Handler) (base string) {
	server := httptest.NewServer(model)
	t.Cleanup(server.Close)
	yaml := fmt.Sprintf("embedders: {words: {url: %q, model: words, dimensions: 32}}\ndefault-embedder: words",
		server.URL+"/v1/embeddings")
	config, _, err := nodetest.LoadConfig(t, yaml, nil, "--node-id", "n1", "--data-dir", t.TempDir(),
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small")
	if err != nil {
		t.Fatal(err)
	}
	base, stop := nodetest.Start(t, config, nodetest.Log(t))
	t.Cleanup(func() { _ = stop() })
	return base
}

// embeddedCollection waits until all texts of a collection have vectors.
func embeddedCollection(t *testing.T, collection string) (c wire.Collection) {
	t.Helper()
	proctest.Eventually(t, "all texts have vectors", func() error {
		c = nodetest.Decode[wire.Collection](t, nodetest.Request(t, "GET", collection, ""))
		if c.Embedded != c.Snippets {
			return fmt.Errorf("%d of %d have one", c.Embedded, c.Snippets)
		}
		return nil
	})
	return c
}

// The sample exists at least until the model has answered, so the test looks at it while the model is asked.
func TestWhatHidesADocumentHidesItsSample(t *testing.T) {
	t.Parallel()
	var model tunedModel
	var onRequest atomic.Pointer[func()]
	base := serveWithModel(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if look := onRequest.Swap(nil); look != nil {
			(*look)()
		}
		model.ServeHTTP(w, r)
	}))
	original := base + "/v1/collections/original"
	nodetest.Request(t, "PUT", original+"/docs/a", `{"content":["a salary","a bonus"]}`)
	embeddedCollection(t, original)
	export := nodetest.Request(t, "GET", original+"/export", "")
	// line returns the exported document with these members.
	line := func(members string) string {
		doc := nodetest.Decode[map[string]json.RawMessage](t, export)
		maps.Copy(doc, nodetest.Decode[map[string]json.RawMessage](t, []byte("{"+members+"}")))
		encoded, _ := json.Marshal(doc)
		return string(encoded) + "\n"
	}
	const (
		ofAna  = `"owner":{"type":"user","id":"ana"}`
		old    = `"created_at":"2020-01-01T00:00:00Z"`
		former = `"metadata":{"_snipdb_replaced_by":"b","text_sha256":"x",` +
			`"_snipdb_replaced_text":{"by":"b","sha256":"the hash of both snippets"}}`
	)
	soon := time.Now().Add(30 * time.Minute).UTC().Format("2006-01-02T15:04:05")
	for _, tt := range []struct {
		name, export, settings string
		flags                  []string
		// hiding is a recall that must not find the sample, and shown is a text that the sample must have.
		hiding, shown string
	}{
		{
			name: "filter", export: line(`"metadata":{"confidential":true}`),
			hiding: `{"filter":{"confidential":{"$ne":true}}}`,
		},
		{name: "owner", export: line(ofAna), settings: `{"ids":"per_owner","embedder":"words"}`, shown: ofAna},
		{name: "flag", export: line(old), flags: []string{"--owner", "user/ana"}, shown: ofAna},
		{
			name: "quota", export: line(ofAna), settings: `{"quota":{"documents":1},"embedder":"words"}`,
			shown: `"owner":{"type":"user","id":"_import-sample-`,
		},
		{name: "created", export: line(old), hiding: `{"created_since":"2021-01-01T00:00:00Z"}`},
		{
			name: "renewed", export: line(old + `,"renewed_at":"2022-01-01T00:00:00Z"`),
			hiding: `{"saved_before":"2021-01-01T00:00:00Z"}`,
		},
		{name: "former", export: line(former), hiding: `{}`},
		{name: "expiring", export: line(`"expires_at":"` + soon + `Z"`), shown: `"expires_at":"` + soon},
		{
			name:   "expired",
			export: line(`"metadata":{"gone":true},"expires_at":"2021-01-01T00:00:00Z",`+old) + line(`"id":"b"`),
			hiding: `{"filter":{"gone":true}}`,
		},
	} {
		f := newFolder(t, base, tt.name, filepath.Join(t.TempDir(), "past.ndjson"))
		if err := os.WriteFile(f.Dir, []byte(tt.export), 0o600); err != nil {
			t.Fatal(err)
		}
		if tt.settings != "" {
			nodetest.Request(t, "PUT", f.URL(), tt.settings)
		}
		if tt.name == "quota" {
			nodetest.Request(t, "PUT", f.URL()+"/docs/a", "{"+ofAna+"}")
		}
		found := make(chan [2]string, 1)
		onRequest.Store(new(func() {
			_, all := nodetest.Send(t, "GET", f.URL()+"/docs", "")
			_, recalled := nodetest.Send(t, "POST", f.URL()+"/recall", cmp.Or(tt.hiding, "{}"))
			found <- [2]string{string(all), string(recalled)}
		}))
		j, _ := newJob(f, new(output), tt.flags)
		if _, err := j.Import(t.Context()); err != nil {
			t.Fatal(tt.name, err)
		}
		if left := string(nodetest.Request(t, "GET", f.URL()+"/docs", "")); strings.Contains(left, "_import-sample-") {
			t.Errorf("%s: the sample is left: %s", tt.name, left)
		}
		select {
		case lists := <-found:
			if !strings.Contains(lists[0], "_import-sample-") || !strings.Contains(lists[0], tt.shown) {
				t.Errorf("%s: the documents are %s", tt.name, lists[0])
			}
			if tt.hiding != "" && !strings.Contains(lists[1], `"facts":[]`) {
				t.Errorf("%s: the recall finds %s", tt.name, lists[1])
			}
		default:
			t.Errorf("%s: the model got no sample", tt.name)
		}
	}
}

func TestAnImportComparesOneTextWithTheModel(t *testing.T) {
	t.Parallel()
	var model tunedModel
	base := serveWithModel(t, &model)
	original := base + "/v1/collections/original"
	nodetest.Request(t, "PUT", original+"/docs/a", `{"title":"Fruit","content":["apple","pear","plum"]}`)
	nodetest.Request(t, "PUT", original+"/docs/b", `{"owner":{"type":"user","id":"ana"},"content":"tea"}`)
	const texts = 4
	embeddedCollection(t, original)
	export := string(nodetest.Request(t, "GET", original+"/export", ""))

	const (
		dropped = `^note: the vectors of the model "words" are left out, .* cosine -?0\.\d{4}\n$`
		similar = `^warning: the vectors of the model "words" differ slightly .* cosine 0\.99\d\d\b.*\n$`
		unasked = `^warning: .* couldn't be compared .* kept if they name the collection's model.*\n$`
	)
	aboutComparison := regexp.MustCompile(`.*(warning:|cosine).*\n`)
	count := 0
	for _, tt := range []struct {
		name                         string
		export                       string
		weights                      int64
		isQuantized, isDown, creates bool
		// asked is how many texts the model gets, including the sample.
		asked, reembedded int
		// message matches what the import says about the comparison.
		message string
	}{
		{name: "the same model", export: export, asked: 1},
		{name: "other weights", export: export, weights: 1, asked: 1 + texts, reembedded: texts, message: dropped},
		{name: "a quantized copy", export: export, isQuantized: true, creates: true, asked: 1, message: similar},
		{
			name: "a new collection", export: export, weights: 1, creates: true,
			asked: 1 + texts, reembedded: texts, message: dropped,
		},
		{name: "an edited text", export: strings.Replace(export, "apple", "fig", 1), asked: 2, reembedded: 1},
		{name: "an edited title", export: strings.Replace(export, "Fruit", "Food", 1), asked: 4, reembedded: 3},
		{
			name:   "one vector of another model",
			export: strings.Replace(export, `"model":"words"`, `"model":"other"`, 1), asked: 3, reembedded: 1,
		},
		{name: "the model is down", export: export, weights: 1, isDown: true, message: unasked},
		// This row is the last, because it leaves texts that the model would get once it is up.
		{
			name:   "the model is down, and the export names another",
			export: strings.ReplaceAll(export, `"model":"words"`, `"model":"other"`), isDown: true,
			reembedded: texts, message: unasked,
		},
	} {
		for _, flags := range [][]string{nil, {"--only-missing"}} {
			t.Run(fmt.Sprint(tt.name, flags), func(t *testing.T) {
				count++
				f := newFolder(t, base, fmt.Sprint("c", count), filepath.Join(t.TempDir(), "past.ndjson"))
				if err := os.WriteFile(f.Dir, []byte(tt.export), 0o600); err != nil {
					t.Fatal(err)
				}
				if !tt.creates {
					nodetest.Request(t, "PUT", f.URL(), `{"embedder":"words"}`)
				}
				model.weights.Store(tt.weights)
				model.isQuantized.Store(tt.isQuantized)
				model.isDown.Store(tt.isDown)
				model.texts.Store(0)
				var messages output
				j, _ := newJob(f, &messages, flags)
				if tt.isDown {
					j.SampleTimeout = 200 * time.Millisecond
				}
				report, err := j.Import(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				if !tt.isDown {
					embeddedCollection(t, f.URL())
				}
				c := nodetest.Decode[wire.Collection](t, nodetest.Request(t, "GET", f.URL(), ""))
				if tt.isDown && int(c.Embedded) != texts-tt.reembedded {
					t.Errorf("%d vectors are kept, want %d", c.Embedded, texts-tt.reembedded)
				}
				if c.Documents != 2 || c.Snippets != texts || report.Documents != 2 {
					t.Errorf("the collection is %+v after %+v", c, report)
				}
				if asked := int(model.texts.Load()); asked != tt.asked || report.Reembedded != tt.reembedded {
					t.Errorf("the model got %d texts, and %d vectors were dropped; want %d and %d",
						asked, report.Reembedded, tt.asked, tt.reembedded)
				}
				said := strings.Join(aboutComparison.FindAllString(messages.String(), -1), "")
				if !regexp.MustCompile(cmp.Or(tt.message, "^$")).MatchString(said) {
					t.Errorf("the messages are:\n%s", &messages)
				}
			})
		}
	}
}
