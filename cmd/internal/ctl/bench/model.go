package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// modelName is the name of the simulated embedding model.
const modelName = "bench"

// awayAfter is how long the model answers before its outage, so that the outage is under load.
const awayAfter = time.Second

// Model configures the simulated embedding model.
type Model struct {
	Think     time.Duration // how long a call takes
	FailEvery int           // every n-th call fails; 0: none
	Away      time.Duration // the length of an outage soon after the start; 0: none
}

// ModelReport counts the calls of the model.
type ModelReport struct {
	Calls    int `json:"calls"`
	Failed   int `json:"failed_calls"`
	Texts    int `json:"texts"`          // different texts
	Repeated int `json:"repeated_texts"` // texts that it had embedded before
}

// simulatedModel is called directly by the workers, and over HTTP by the embedders of the nodes.
type simulatedModel struct {
	Model
	dimension int

	mu     sync.Mutex // guards what follows
	report ModelReport
	first  time.Time // the first call
	seen   map[uint64]bool
}

func newModel(m Model, dimension int) *simulatedModel {
	return &simulatedModel{Model: m, dimension: dimension, seen: map[uint64]bool{}}
}

var (
	errAway  = errors.New("the model has an outage")
	errFault = errors.New("the model failed")
)

// embed returns the vectors of the texts.
func (m *simulatedModel) embed(ctx context.Context, texts []string) ([]snippet.Vector, error) {
	if err := m.fault(); err != nil {
		return nil, err
	}
	if !sleep(ctx, m.Think) {
		return nil, context.Cause(ctx)
	}
	vectors := make([]snippet.Vector, len(texts))
	for i, text := range texts {
		vectors[i] = Vector(text, m.dimension)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, text := range texts {
		if id := xxhash.Sum64String(text); m.seen[id] {
			m.report.Repeated++
		} else {
			m.seen[id] = true
			m.report.Texts++
		}
	}
	return vectors, nil
}

// fault counts a call, and returns an error if the call must fail.
func (m *simulatedModel) fault() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.report.Calls++
	if m.first.IsZero() {
		m.first = time.Now()
	}
	since := time.Since(m.first)
	switch {
	case since >= awayAfter && since < awayAfter+m.Away:
		m.report.Failed++
		return errAway
	case m.FailEvery > 0 && m.report.Calls%m.FailEvery == 0:
		m.report.Failed++
		return errFault
	}
	return nil
}

func (m *simulatedModel) result() ModelReport {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.report
}

// serve serves OpenAI's embeddings API until stop is called.
func (m *simulatedModel) serve(addr string) (stop func(), err error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("bench: serve the model: %w", err)
	}
	server := &http.Server{Handler: m}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(listener) // ends with ErrServerClosed
	}()
	return func() {
		_ = server.Close()
		<-done
	}, nil
}

// ServeHTTP answers an embeddings request, at any path.
func (m *simulatedModel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in struct {
		Input []string `json:"input"`
	}
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	vectors, err := m.embed(r.Context(), in.Input)
	switch {
	case errors.Is(err, errAway):
		panic(http.ErrAbortHandler) // closes the connection without an answer
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	type embedding struct {
		Index     int         `json:"index"`
		Embedding wire.Floats `json:"embedding"`
	}
	data := make([]embedding, len(vectors))
	for i, v := range vectors {
		data[i] = embedding{i, v.Floats()}
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"data": data}) // fails only if the node has gone
}
