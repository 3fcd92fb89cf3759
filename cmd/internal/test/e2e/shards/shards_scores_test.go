package shards

import (
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// While documents move to a new shard, searches keep returning the same hits with the same scores. This holds for
// searches of one owner and of the whole collection.
func TestScoresStayWhileDocumentsChangeShards(t *testing.T) {
	t.Parallel()
	log := &LockedBuffer{}
	first := startShard(t, log, "n1", "--shard", "default")
	const owners, each = 12, 25
	proctest.InParallel(t, 8, owners*each, func(i int) error {
		text := strings.Repeat("word ", 1+i%7) + fmt.Sprint("text", i) + strings.Repeat(" filling", i%5*6000)
		body := map[string]any{"content": text, "owner": wire.Owner{Type: "agent", ID: fmt.Sprint("a", i%owners)}}
		response, err := sendTo(t, first, "", shardRequest{http.MethodPut, fmt.Sprintf("%s/k%d", Docs, i), body})
		if err == nil && response.Status != http.StatusCreated {
			err = fmt.Errorf("status %d: %.300s", response.Status, response.Body)
		}
		return err
	})
	search := func(i int) (any, error) {
		body := map[string]any{"text": "word text7", "limit": 5}
		if owner := i % (owners + 1); owner < owners {
			body["owners"] = []wire.Owner{{Type: "agent", ID: fmt.Sprint("a", owner)}}
		}
		response, err := sendTo(t, first, "", shardRequest{http.MethodPost, "/v1/collections/e2e/search", body})
		if err != nil || response.Status != http.StatusOK {
			return nil, fmt.Errorf("search %d: %w, %+v", i, err, response)
		}
		return ComparableBody(response), nil
	}
	want := make([]any, owners+1)
	proctest.InParallel(t, 1, owners+1, func(i int) (err error) {
		want[i], err = search(i)
		return err
	})
	startShard(t, io.Discard, "n2", "--shard", "b", "--bootstrap-expect", "1", "--join", first)
	i := 0
	proctest.Eventually(t, "the documents have moved", func() error {
		proctest.InParallel(t, 4, owners+1, func(i int) error {
			got, err := search(i)
			if err == nil && !reflect.DeepEqual(got, want[i]) {
				err = fmt.Errorf("search %d\ngot  %.1500v\nwant %.1500v", i, got, want[i])
			}
			return err
		})
		i++
		log.Mu.Lock()
		defer log.Mu.Unlock()
		if !strings.Contains(log.String(), "all documents have moved") {
			return ErrNotYet
		}
		return nil
	})
	t.Logf("each search ran %d times", i)
}
