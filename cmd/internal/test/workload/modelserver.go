package workload

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// modelNames are the names of two embedders, and of their models.
var modelNames = [2]string{"first", "second"}

// Both models have the same dimension, so that a node can't tell their vectors apart by length.
const modelDimension = 16

// modelLatency makes a change of the model last a few seconds, so that faults can hit it.
const modelLatency = 40 * time.Millisecond

// modelVector returns a unit vector that is unrelated to that of any other model or text.
func modelVector(model, text string) []float32 {
	hash := sha256.Sum256([]byte(model + "\x00" + text))
	v := make([]float32, modelDimension)
	for i := range v {
		v[i] = float32(int8(hash[i]))
	}
	length := float32(math.Sqrt(dotProduct(v, v)))
	for i := range v {
		v[i] /= length
	}
	return v
}

func dotProduct(a, b []float32) (sum float64) {
	for i := range min(len(a), len(b)) {
		sum += float64(a[i]) * float64(b[i])
	}
	return sum
}

// ServeModels starts the model server for Options.Models, and returns the flags that every node needs.
func ServeModels(tb testing.TB) []string {
	tb.Helper()
	server := httptest.NewUnstartedServer(http.HandlerFunc(serveEmbeddings))
	server.Config.SetKeepAlivesEnabled(false) // a node's idle connections would look like leaks
	server.Start()
	tb.Cleanup(server.Close)
	var config strings.Builder
	config.WriteString("embedders:\n")
	for _, name := range modelNames {
		fmt.Fprintf(&config, "  %s: {url: %+q, model: %s, dimensions: %d, batch: 4, concurrency: 1}\n",
			name, server.URL+"/v1/embeddings", name, modelDimension)
	}
	file := filepath.Join(tb.TempDir(), "snipdb.yaml")
	if err := os.WriteFile(file, []byte(config.String()), 0o600); err != nil {
		tb.Fatal(err)
	}
	return []string{"--config", file}
}

// serveEmbeddings speaks OpenAI's protocol.
func serveEmbeddings(w http.ResponseWriter, r *http.Request) {
	var in struct {
		Model string
		Input []string
	}
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	time.Sleep(modelLatency)
	var data []any
	for i, text := range in.Input {
		data = append(data, map[string]any{"index": i, "embedding": modelVector(in.Model, text)})
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"data": data})
}
