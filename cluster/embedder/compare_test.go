package embedder

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// The vectors that the models of these tests make of any text. The cosine of oldVector and tunedVector is 0.97.
var (
	oldVector   = []float32{1, 0}
	tunedVector = []float32{0.97, 0.243}
	newVector   = []float32{0, 1}
)

// readableMemory is a memory whose vectors can be read. Each text is a document.
type readableMemory struct {
	*memory
	readFails atomic.Bool
	// firstIsEdited makes the first document the most recently written one.
	firstIsEdited atomic.Bool
}

func (n *readableMemory) ReadCollection(
	_ context.Context, _ string, allShards bool, read func(snippet.Reader, *snippet.Collection) error,
) error {
	if n.readFails.Load() {
		return errors.New("the disk fails")
	}
	if allShards {
		return nil
	}
	return read(n, n.collection())
}

func (n *readableMemory) Documents(_ context.Context, _ uint32, q snippet.ListQuery) (*snippet.ListPage, error) {
	from, _ := strconv.Atoi(q.Cursor)
	count := int(n.collection().NextSnippet)
	page := &snippet.ListPage{}
	for position := from; position < min(from+q.Limit, count); position++ {
		number := position
		if q.Order == snippet.ByUpdated && n.firstIsEdited.Load() {
			number = (position + 1) % count
		}
		page.Documents = append(page.Documents, snippet.Document{ID: strconv.Itoa(number)})
	}
	if from+q.Limit < count {
		page.NextCursor = strconv.Itoa(from + q.Limit)
	}
	return page, nil
}

func (n *readableMemory) Snippets(
	_ context.Context, _ uint32, d *snippet.Document, _, _ int, _ bool,
) ([]snippet.Snippet, error) {
	number, err := strconv.ParseUint(d.ID, 10, 64)
	n.mu.Lock()
	defer n.mu.Unlock()
	text := n.colls[0].texts[number]
	byEmbedder := !strings.HasPrefix(text, "a client's")
	return []snippet.Snippet{{Content: text, Vector: n.colls[0].vectors[number], ByEmbedder: byEmbedder}}, err
}

func (n *readableMemory) collection() *snippet.Collection {
	all, _ := n.Collections("", 0)
	return &all[0]
}

// change edits the collection in one write.
func (n *readableMemory) change(edit func(c *memoryCollection)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	edit(n.write(0))
}

// hasVector reports whether a text has a certain vector; nil stands for none.
func (n *readableMemory) hasVector(number uint64, want []float32) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Equal(n.colls[0].vectors[number], snippet.VectorOf(want))
}

// candidateServer describes an embedder of these tests.
type candidateServer struct {
	options Options
	vector  []float32
	// Until it recovers, the server fails, or with hangs, doesn't answer.
	recoversAfter time.Duration
	hangs         bool
}

func (s candidateServer) start() *fakeModel {
	recovers := time.Now().Add(s.recoversAfter)
	return &fakeModel{calledWith: map[string]int{}, fault: func(texts []string, w http.ResponseWriter) bool {
		if s.hangs {
			time.Sleep(time.Until(recovers))
		}
		if time.Now().Before(recovers) {
			return refuse(w, http.StatusServiceUnavailable, "no vector for "+texts[0])
		}
		var data []any
		for _, text := range texts {
			vector := s.vector
			if strings.HasPrefix(text, "passage: ") {
				vector = newVector
			}
			data = append(data, map[string]any{"embedding": vector})
		}
		return json.NewEncoder(w).Encode(map[string]any{"data": data}) == nil
	}}
}

// modelChange is a leader with the embedders local and previous. Its collection names local, and its stored texts have
// oldVector, from the model org/m.
type modelChange struct {
	*Embedders
	memory          *readableMemory
	local, previous *fakeModel
}

func startModelChange(t *testing.T, local, previous candidateServer, stored ...string) *modelChange {
	n := &readableMemory{memory: &memory{}}
	n.add(0, stored...)
	n.change(func(c *memoryCollection) {
		c.Embedder = "local"
		c.Model = "org/m"
		for number := range stored {
			c.vectors[uint64(number)] = snippet.VectorOf(oldVector)
		}
	})
	options := map[string]Options{}
	for name, server := range map[string]candidateServer{"local": local, "previous": previous} {
		o := server.options
		o.URL = "http://model/v1/embeddings"
		o.Dimensions = 2
		if o.Model == "" {
			o.Model = "org/m"
		}
		options[name] = o
	}
	e := newEmbedders(n, options, slog.New(slog.DiscardHandler), nil)
	change := &modelChange{Embedders: e, memory: n, local: local.start(), previous: previous.start()}
	e.models["local"].client.Transport = change.local
	e.models["previous"].client.Transport = change.previous
	e.start()
	t.Cleanup(e.Close)
	return change
}

// wantSearch checks which embedder a search would use, and that it warns with these words, or not at all.
func (m *modelChange) wantSearch(t *testing.T, embedder, words string) {
	t.Helper()
	served := m.WithStandIn(t.Context(), m.memory.collection())
	warning := m.Warning(t.Context(), served)
	if served.Embedder != embedder || !strings.Contains(warning, words) || (warning == "") != (words == "") {
		t.Errorf("a search uses %s with the warning %q, want %s and %q", served.Embedder, warning, embedder, words)
	}
	if strings.Contains(warning, "secret") {
		t.Errorf("the warning quotes a text that may be another owner's: %s", warning)
	}
}

func TestTheEmbedderThatMadeTheVectorsServes(t *testing.T) {
	const forGood = 24 * time.Hour
	old := candidateServer{vector: oldVector}
	tuned := candidateServer{vector: tunedVector}
	other := candidateServer{vector: newVector}
	down := candidateServer{recoversAfter: forGood}
	renamed := candidateServer{options: Options{Model: "m:latest"}, vector: oldVector}
	for _, test := range []struct {
		name            string
		local, previous candidateServer
		serves, warning string
		written         []float32 // the vector of a new text
		compared        int       // how many servers embed the sample; -1 if some fail
	}{
		{"an exact name", candidateServer{options: Options{Model: "tuned/m"}, vector: newVector}, old,
			"previous", "", oldVector, 2},
		{"a similar name for the same model", renamed, old, "local", "", oldVector, 1},
		{"a similar name beside a dead server", renamed, down, "local", "", oldVector, 1},
		{"a tuned model beside a dead server", candidateServer{options: Options{Model: "tuned/m"}, vector: tunedVector},
			down, "local", `"previous" has made no vector`, nil, -1},
		{"the same name", other, old, "previous", "", oldVector, 2},
		{"two similar names", candidateServer{options: Options{Model: "a/m"}, vector: newVector},
			candidateServer{options: Options{Model: "M:latest"}, vector: oldVector}, "previous", "", oldVector, 2},
		{"a slightly tuned model", tuned, old, "previous", "", oldVector, 2},
		{"only another prefix", candidateServer{options: Options{DocumentPrefix: "passage: "}, vector: oldVector}, old,
			"previous", "", oldVector, 2},
		{"two servers with the same model", old, old, "local", "", oldVector, 1},
		{"a quantized model", tuned, other, "local", "", tunedVector, 2},
		{"neither", other, other, "local", "none of them reproduces", newVector, 2},
		{"the new server is down", down, old, "local", `"local" has made no vector`, nil, -1},
		{"the old server is down", other, down, "previous", `"previous" has made no vector`, nil, -1},
		{"both are down", down, down, "local", `"local" has made no vector`, nil, -1},
		{"a close model beside a dead server", tuned, down, "local", `"previous" has made no vector`, tunedVector, -1},
		{"a close stand-in for a dead server", down, tuned, "local", `"local" has made no vector`, nil, -1},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := startModelChange(t, test.local, test.previous, "a secret")
				m.memory.add(0, "written before any search")
				time.Sleep(time.Second)
				if !m.memory.hasVector(1, test.written) {
					t.Errorf("the new text doesn't have the vector %v", test.written)
				}
				// Programs repeat the collection's settings, which is no reason to compare again.
				for range 3 {
					m.wantSearch(t, test.serves, test.warning)
					m.memory.change(func(c *memoryCollection) { c.Revision++ })
					time.Sleep(time.Minute)
				}
				calls := m.local.count(test.local.options.DocumentPrefix+"a secret") + m.previous.count("a secret")
				if test.compared >= 0 && calls != test.compared {
					t.Errorf("the sample was embedded %d times, want %d", calls, test.compared)
				}
				if p := m.Progress(m.memory.collection()); (p.Error != "") != (test.written == nil) {
					t.Errorf("the progress is %+v", p)
				}
			})
		})
	}
}

func TestAComparisonEndsWhenTheServerIsBack(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			previous := candidateServer{vector: oldVector, recoversAfter: 20 * time.Second, hangs: hangs}
			m := startModelChange(t, candidateServer{vector: newVector}, previous, "a secret")
			m.memory.add(0, "written during the outage")
			var waited time.Duration
			for range 5 {
				began := time.Now()
				m.wantSearch(t, "previous", "has made no vector")
				waited += time.Since(began)
				time.Sleep(2 * time.Second)
			}
			if waited > maxCompareWait {
				t.Errorf("the searches have waited for %v", waited)
			}
			time.Sleep(20 * time.Second)
			if !m.memory.hasVector(1, oldVector) {
				t.Error("the text doesn't have the old model's vector")
			}
			m.wantSearch(t, "previous", "")
		})
	}
}

func TestNoOtherServerGetsTextsWhileTheOwnOneIsSilent(t *testing.T) {
	for _, own := range []candidateServer{{}, {hangs: true}, {options: Options{Model: "m:latest"}}} {
		synctest.Test(t, func(t *testing.T) {
			own.vector = oldVector
			own.recoversAfter = 20 * time.Second
			m := startModelChange(t, own, candidateServer{vector: oldVector}, "a secret")
			m.memory.add(0, "written during the outage")
			m.wantSearch(t, "local", `"local" has made no vector`)
			time.Sleep(time.Minute)
			m.wantSearch(t, "local", "")
			if !m.memory.hasVector(1, oldVector) {
				t.Error("the new text has no vector")
			}
			if calls := m.previous.count("a secret") + m.previous.count("written during the outage"); calls > 0 {
				t.Errorf("the other server got %d texts", calls)
			}
		})
	}
}

// The oldest text gets its vector last, as in a backlog, and from the embedder that is in doubt.
func TestAnEmbedderInDoubtDoesNotConfirmItself(t *testing.T) {
	for _, previous := range []candidateServer{{vector: newVector}, {recoversAfter: time.Hour}} {
		synctest.Test(t, func(t *testing.T) {
			own := candidateServer{vector: []float32{0.6, 0.8}}
			if previous.vector == nil {
				own.vector = tunedVector
			}
			m := startModelChange(t, own, previous, "first", "second")
			m.wantSearch(t, "local", "the hits may be wrong")
			m.memory.change(func(c *memoryCollection) { c.vectors[0] = snippet.VectorOf(own.vector) })
			for range 2 {
				time.Sleep(2 * sampleValidity)
				m.wantSearch(t, "local", "the hits may be wrong")
			}

			// A reembed that drops the old vectors first keeps their space, and a follower may see only its result.
			m.memory.change(func(c *memoryCollection) {
				c.Revision++
				c.vectors[1] = snippet.VectorOf(own.vector)
			})
			m.wantSearch(t, "local", "")
		})
	}
}

// The node has restarted since the embedder in doubt made a vector, and a short text is no better than an old one.
func TestTheSampleIsTheLeastRecentlyWrittenText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other := candidateServer{vector: newVector}
		m := startModelChange(t, other, other, "edited", strings.Repeat("long ", 300))
		m.memory.firstIsEdited.Store(true)
		m.memory.change(func(c *memoryCollection) { c.vectors[0] = snippet.VectorOf(newVector) })
		m.wantSearch(t, "local", "none of them reproduces")
	})
}

// The collection's own embedder has made all vectors then, and its record looks as before.
func TestAComparisonDoesNotOutliveItsVectors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startModelChange(t, candidateServer{vector: newVector}, candidateServer{vector: oldVector}, "old")
		m.wantSearch(t, "previous", "")
		m.memory.change(func(c *memoryCollection) {
			c.texts = []string{"", "new"}
			c.vectors = map[uint64][]byte{1: snippet.VectorOf(newVector)}
		})
		time.Sleep(2 * sampleValidity)
		m.wantSearch(t, "local", "")
	})
}

func TestOnlyAnEmbeddersVectorIsASample(t *testing.T) {
	var stored []string
	for i := range 300 {
		stored = append(stored, fmt.Sprint("a client's text ", i))
	}
	local, previous := candidateServer{vector: newVector}, candidateServer{vector: oldVector}
	synctest.Test(t, func(t *testing.T) {
		startModelChange(t, local, previous, stored...).wantSearch(t, "local", "no stored vector was found")
		m := startModelChange(t, local, previous, append(stored, "the embedder's text")...)
		m.memory.readFails.Store(true)
		m.wantSearch(t, "local", "no stored vector could be read")
		m.memory.readFails.Store(false)
		time.Sleep(2 * sampleValidity)
		m.WithStandIn(t.Context(), m.memory.collection()) // this starts a read, but doesn't wait for it
		synctest.Wait()
		m.wantSearch(t, "previous", "")
	})
}

func TestWithoutASampleTheExactNameServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		similar := candidateServer{options: Options{Model: "tuned/m"}, vector: newVector}
		m := startModelChange(t, similar, candidateServer{vector: oldVector}, "a client's text")
		m.wantSearch(t, "previous", "no stored vector was found")
		m.memory.add(0, "new")
		time.Sleep(2 * sampleValidity)
		if !m.memory.hasVector(1, oldVector) {
			t.Error("the new text doesn't have the vector of the recorded model")
		}
	})
}

// The tuned model is close to the stored vector, but the silent candidate has the recorded name, and may have made it.
func TestASimilarNameWaitsForEveryExactName(t *testing.T) {
	candidates := []*model{
		{calls: &calls{name: "tuned"}, Model: "tuned/m"},
		{calls: &calls{name: "unrelated"}, Model: "org/m"},
		{calls: &calls{name: "silent"}, Model: "org/m"},
	}
	k := &comparison{
		recorded: "org/m",
		digest:   sampleDigest{1},
		answers: map[string]*answer{
			"tuned":     {known: true, cosine: (sameModelCosine + sameVectorCosine) / 2},
			"unrelated": {known: true},
			"silent":    {err: errors.New("it is down")},
		},
	}
	if chosen := k.judge(candidates); !chosen.hold {
		t.Errorf("new texts don't wait: %+v", chosen)
	}
}

func TestAReembedEndsADoubtAlthoughAReadHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other := candidateServer{vector: newVector}
		m := startModelChange(t, other, other, "text")
		m.wantSearch(t, "local", "none of them reproduces")
		m.memory.readFails.Store(true)
		m.memory.change(func(c *memoryCollection) {
			c.Revision++
			c.vectors[0] = snippet.VectorOf(newVector)
		})
		m.wantSearch(t, "local", "no stored vector could be read")
		m.memory.readFails.Store(false)
		time.Sleep(2 * sampleValidity)
		m.WithStandIn(t.Context(), m.memory.collection()) // this starts a read, but doesn't wait for it
		synctest.Wait()
		m.wantSearch(t, "local", "")
	})
}

// An import must not bring one embedder's vectors into a collection that the other one serves.
func TestAnExactNameBelongsToItsEmbedder(t *testing.T) {
	options := map[string]Options{"local": {Model: "tuned/m"}, "previous": {Model: "org/m"}}
	e := newEmbedders(nil, options, slog.New(slog.DiscardHandler), nil)
	for model, fits := range map[string]bool{"tuned/m": true, "m:latest": true, "org/m": false} {
		if err := e.CheckModel("local", model); (err == nil) != fits {
			t.Errorf("vectors of %s: %v", model, err)
		}
	}
}
