package shards

import (
	"bufio"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// A search reads its collection's settings and then its snippets. Only the first read waits for the consistency.
func TestASearchWaitsForConsistencyOnce(t *testing.T) {
	t.Parallel()
	log := &LockedBuffer{}
	first := startShard(t, log, "n1", "--shard", "default")
	send := func(method, path string, body any) {
		t.Helper()
		if r, err := sendTo(t, first, "", shardRequest{method, path, body}); err != nil || r.Status >= 300 {
			t.Fatalf("%s %s: %v, %+v", method, path, err, r)
		}
	}
	send(http.MethodPut, "/v1/collections/julep/docs/d", map[string]any{"content": "word"})
	// The node's background work reads too, so the searches have a level of their own.
	const searches, bounded = 5, "/search?consistency=bounded&max_staleness=1m"
	check := func(path string) {
		t.Helper()
		before := boundedReads(t, first)
		for range searches {
			send(http.MethodPost, path+bounded, map[string]any{"text": "word"})
		}
		if got := boundedReads(t, first) - before; got != searches {
			t.Errorf("%d searches of %s have waited %d times", searches, path, got)
		}
	}
	check("/v1/collections/julep")
	check("/julep/agents/a")

	startShard(t, io.Discard, "n2", "--shard", "b", "--bootstrap-expect", "1", "--join", first)
	proctest.Eventually(t, "the documents have moved", func() error {
		log.Mu.Lock()
		defer log.Mu.Unlock()
		if !strings.Contains(log.String(), "all documents have moved") {
			return ErrNotYet
		}
		return nil
	})
	check("/v1/collections/julep")
}

// boundedReads returns how many reads with consistency=bounded a node has checked.
func boundedReads(t *testing.T, base string) (n int) {
	t.Helper()
	response, err := http.Get(base + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		series, value, _ := strings.Cut(lines.Text(), " ")
		if strings.HasPrefix(series, "snipdb_cluster_reads_total{") && strings.Contains(series, `level="bounded"`) {
			count, _ := strconv.Atoi(value)
			n += count
		}
	}
	return n
}
