package bench

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// node is a small server with the routes that the benchmarks use. The spoil functions may change its answers.
type node struct {
	mu         sync.Mutex
	url        string
	index      uint64
	docs       map[string]*wire.Document
	collection *wire.Collection
	refuse     func(id string, n int) int // returns the status of a refused write, or 0
	writes     int
	sweeps     int            // requests that deleted by a filter
	keys       map[string]int // writes by idempotency key
	slowGet    func()
	spoilDoc   func(*wire.Document)
	spoilList  func(*wire.DocumentList)
	spoilHits  func(*wire.SearchResult)
}

func newNode(t *testing.T) *node {
	t.Helper()
	n := &node{docs: map[string]*wire.Document{}, keys: map[string]int{}}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/cluster/members", n.members)
	mux.HandleFunc("PUT /v1/collections/{c}", n.putCollection)
	mux.HandleFunc("GET /v1/collections/{c}", n.getCollection)
	mux.HandleFunc("DELETE /v1/collections/{c}", func(w http.ResponseWriter, _ *http.Request) {
		n.collection = nil
		n.answer(w, 200, struct{}{})
	})
	mux.HandleFunc("GET /v1/collections/{c}/docs", n.list)
	mux.HandleFunc("DELETE /v1/collections/{c}/docs", func(w http.ResponseWriter, _ *http.Request) {
		n.sweeps++
		n.answer(w, 200, wire.DeleteDocumentsResult{Deleted: 10, More: n.sweeps%3 != 0})
	})
	mux.HandleFunc("PUT /v1/collections/{c}/docs/{id}", n.put)
	mux.HandleFunc("GET /v1/collections/{c}/docs/{id}", n.get)
	mux.HandleFunc("PUT /v1/collections/{c}/docs/{id}/embeddings", n.embed)
	mux.HandleFunc("POST /v1/collections/{c}/batch", n.batch)
	mux.HandleFunc("POST /v1/collections/{c}/import", n.importLines)
	mux.HandleFunc("POST /v1/collections/{c}/search", n.search)
	mux.HandleFunc("POST /v1/cluster/snapshot", func(w http.ResponseWriter, _ *http.Request) {
		n.answer(w, 200, wire.SnapshotResult{Index: n.index, Node: "n1"})
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		n.answer(w, 200, wire.Ready{Status: "ok", Node: "n1"})
	})
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "# HELP x\nprocess_resident_memory_bytes 1.048576e+06\n")
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	n.url = server.URL
	return n
}

func (n *node) env(t *testing.T) *Env {
	t.Helper()
	return &Env{
		Say:  func(line string) { t.Log(line) },
		Live: func(func(time.Duration) string) func() { return func() {} },
		NewClient: func(conns int, single bool, onRetry func(client.RetryEvent)) (*client.Client, error) {
			o := client.Options{MaxIdleConns: conns, OnRetry: onRetry, BaseBackoff: 1, MaxBackoff: 1000}
			if single {
				o.MaxAttempts = 1
			}
			return client.New([]string{n.url}, o)
		},
	}
}

func (n *node) answer(w http.ResponseWriter, status int, body any) {
	w.Header().Set(wire.HeaderIndex, fmt.Sprint(n.index))
	w.Header().Set(wire.HeaderNode, "n1")
	w.Header().Set("Content-Type", wire.TypeJSON)
	if status >= 400 {
		w.Header().Set("Content-Type", wire.TypeProblem)
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body)
}

func (n *node) problem(w http.ResponseWriter, code wire.Code) {
	if status := code.Info().Status; status == 429 || status == 503 {
		w.Header().Set("Retry-After", "0")
	}
	n.answer(w, code.Info().Status, wire.Problem{
		Status:  code.Info().Status,
		Code:    code,
		Detail:  "as told",
		Outcome: "not_applied",
	})
}

func (n *node) members(w http.ResponseWriter, _ *http.Request) {
	n.answer(w, 200, wire.MemberList{
		Items: []wire.Member{{ID: "n1", HTTPAddr: n.url, Voter: true, Leader: true}},
	})
}

func (n *node) putCollection(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.collection != nil && r.Header.Get("If-None-Match") == "*" {
		n.problem(w, wire.CodeAlreadyExists)
		return
	}
	var in wire.CollectionInput
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil || in.Embedder == nil {
		n.problem(w, wire.CodeInvalidField) // real nodes may have a default embedder, which would take part
		return
	}
	n.index++
	n.collection = &wire.Collection{Name: r.PathValue("c")}
	n.answer(w, 201, n.collection)
}

func (n *node) getCollection(w http.ResponseWriter, _ *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := *n.collection
	for _, d := range n.docs {
		c.Documents++
		for _, s := range d.Snippets {
			c.Snippets++
			if s.Embedded {
				c.Embedded++
			}
		}
	}
	n.answer(w, 200, c)
}

// refused answers a write if it must be refused.
func (n *node) refused(w http.ResponseWriter, id string) bool {
	n.writes++
	if n.refuse == nil {
		return false
	}
	switch n.refuse(id, n.writes) {
	case 503:
		n.problem(w, wire.CodeOverloaded)
	case 422:
		n.problem(w, wire.CodeInvalidField)
	default:
		return false
	}
	return true
}

func (n *node) store(id string, in *wire.DocumentInput) *wire.Document {
	n.index++
	d := &wire.Document{ID: id, Owner: in.Owner, Revision: n.index}
	for _, text := range in.Content {
		in.Snippets = append(in.Snippets, wire.SnippetInput{Content: text})
	}
	for i, s := range in.Snippets {
		d.Snippets = append(d.Snippets, wire.Snippet{
			Index:        i,
			Content:      s.Content,
			ContentHash:  hashOf(s.Content),
			Revision:     n.index,
			VectorBase64: s.VectorBase64,
		})
	}
	d.SnippetCount = len(d.Snippets)
	n.docs[id] = d
	return d
}

func (n *node) put(w http.ResponseWriter, r *http.Request) {
	var in wire.DocumentInput
	_ = json.NewDecoder(r.Body).Decode(&in)
	n.mu.Lock()
	defer n.mu.Unlock()
	id := r.PathValue("id")
	switch {
	case n.refused(w, id):
	case r.Header.Get("If-None-Match") == "*" && n.docs[id] != nil:
		n.problem(w, wire.CodeAlreadyExists)
	default:
		n.keys[r.Header.Get(wire.HeaderIdempotencyKey)]++
		d := *n.store(id, &in)
		d.Snippets = nil
		n.answer(w, 201, d)
	}
}

func (n *node) batch(w http.ResponseWriter, r *http.Request) {
	var in wire.BatchInput
	_ = json.NewDecoder(r.Body).Decode(&in)
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, op := range in.Operations {
		if op.Op == wire.OpDeleteDoc {
			delete(n.docs, op.ID)
			continue
		}
		n.store(op.ID, op.Doc)
	}
	n.answer(w, 200, wire.BatchResult{Index: n.index})
}

// find returns the document that a request names, or nil. With ids per owner, the request must name the owner too.
func (n *node) find(r *http.Request) *wire.Document {
	d := n.docs[r.PathValue("id")]
	if d == nil || d.Owner == nil || n.collection.IDs != wire.IDsPerOwner {
		return d
	}
	if d.Owner.ID != r.URL.Query().Get("owner_id") {
		return nil
	}
	return d
}

func (n *node) embed(w http.ResponseWriter, r *http.Request) {
	in := wire.EmbeddingsInput{Model: r.URL.Query().Get(wire.ParamModel)}
	if in.Model == "" {
		_ = json.NewDecoder(r.Body).Decode(&in)
	} else { // raw vectors
		raw, _ := io.ReadAll(r.Body)
		dimension, _ := strconv.Atoi(r.URL.Query().Get(wire.ParamDimension))
		for v := range slices.Chunk(raw, 4*dimension) {
			in.Embeddings = append(in.Embeddings,
				wire.EmbeddingInput{Index: len(in.Embeddings), VectorBase64: wire.EncodeBase64(v)})
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	d := n.find(r)
	if d == nil {
		n.problem(w, wire.CodeNotFound)
		return
	}
	if n.refused(w, d.ID) {
		return
	}
	n.index++
	for _, e := range in.Embeddings {
		s := &d.Snippets[e.Index]
		s.Embedded, s.Model, s.VectorBase64 = true, in.Model, e.VectorBase64
	}
	d.Revision = n.index
	n.answer(w, 200, wire.EmbeddingsResult{ID: d.ID, Revision: n.index, Updated: len(in.Embeddings)})
}

func (n *node) get(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.slowGet != nil {
		n.slowGet()
	}
	d := n.find(r)
	if d == nil {
		n.problem(w, wire.CodeNotFound)
		return
	}
	out := *d
	out.Snippets = slices.Clone(d.Snippets)
	if n.spoilDoc != nil {
		n.spoilDoc(&out)
	}
	switch out.ID {
	case "":
		n.problem(w, wire.CodeNotFound)
	case "refused":
		n.problem(w, wire.CodeOverloaded)
	default:
		n.answer(w, 200, out)
	}
}

func (n *node) list(w http.ResponseWriter, _ *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var out wire.DocumentList
	for id, d := range n.docs {
		out.Items = append(out.Items, wire.Document{ID: id, Owner: d.Owner})
	}
	slices.SortFunc(out.Items, func(x, y wire.Document) int { return strings.Compare(x.ID, y.ID) })
	if n.spoilList != nil {
		n.spoilList(&out)
	}
	n.answer(w, 200, out)
}

func (n *node) importLines(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", wire.TypeNDJSON)
	n.mu.Lock()
	defer n.mu.Unlock()
	var lines bytes.Buffer // HTTP/1 servers close the body when they begin to answer
	defer func() { _, _ = w.Write(lines.Bytes()) }()
	answer := json.NewEncoder(&lines)
	line := 0
	for in := json.NewDecoder(r.Body); in.More(); {
		var doc wire.DocumentInput
		if in.Decode(&doc) != nil {
			break
		}
		line++
		_ = answer.Encode(wire.ImportResult{Line: line, ID: doc.ID, Status: 201, Revision: n.store(doc.ID, &doc).Revision})
	}
	_ = answer.Encode(wire.ImportResult{Done: true, LastLine: line, Applied: line})
}

// search scores snippets by the number of words that they share with the query and by the similarity of their
// vectors. A word with a plus is required.
func (n *node) search(w http.ResponseWriter, r *http.Request) {
	var in wire.SearchInput
	_ = json.NewDecoder(r.Body).Decode(&in)
	raw, _ := wire.DecodeBase64(in.VectorBase64)
	query := snippet.Vector(raw).Floats()
	found := wire.SearchResult{Exact: true}
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, d := range n.docs {
		if in.Owners != nil && *d.Owner != in.Owners.Items()[0] {
			continue
		}
		for _, s := range d.Snippets {
			hit := wire.Hit{ID: id, Index: s.Index, Content: s.Content}
			for word := range strings.FieldsSeq(in.Text) {
				has := strings.Contains(" "+s.Content+" ", " "+strings.Trim(word, `+"`)+" ")
				if has {
					hit.Score++
				} else if word[0] == '+' {
					hit.Score = -10
				}
			}
			if len(query) > 0 {
				v, _ := client.SnippetVector(s)
				similarity := float64(dot(query, v))
				hit.Score += 1 + similarity
				hit.Similarity = &similarity
			}
			if hit.Score > 0 {
				found.Hits = append(found.Hits, hit)
			}
		}
	}
	slices.SortFunc(found.Hits, func(x, y wire.Hit) int {
		return cmp.Or(cmp.Compare(y.Score, x.Score), strings.Compare(x.ID, y.ID), cmp.Compare(x.Index, y.Index))
	})
	found.Hits = found.Hits[:min(*in.Limit, len(found.Hits))]
	if n.spoilHits != nil {
		n.spoilHits(&found)
	}
	n.answer(w, 200, found)
}
