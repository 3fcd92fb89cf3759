package nodes

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Ana's responses take about 30 MiB together. The disk then has room for 16 MiB.
func TestOneOwnersStoredResponsesDoNotFillTheDisk(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	const limited, unlimited = "/v1/collections/limited", "/v1/collections/unlimited"
	const writers, writesEach = 16, 1_800
	disk := proctest.NewMemoryDisk(t, 400<<20)
	n := proctest.Start(t, proctest.Options{Nodes: 1, NodeArgs: func(n *proctest.Node) []string {
		n.Dir = filepath.Join(disk.Dir, n.ID)
		return []string{"--disk-low-bytes", fmt.Sprint(lowMark)}
	}}).Nodes[0]
	n.Must(http.StatusCreated, http.MethodPut, limited, map[string]any{"quota": map[string]int{"bytes": 1 << 20}}, nil)
	send := func(method, path, key string, body any) error {
		a, err := n.Do(t.Context(), method, path, body, wire.HeaderIdempotencyKey, key)
		if err == nil && a.Status >= http.StatusMultipleChoices {
			return fmt.Errorf("status %d: %.500s", a.Status, a.Body)
		}
		return err
	}
	post := func(route, key string, body any) error { return send(http.MethodPost, limited+"/"+route, key, body) }
	put := func(collection, owner, id string) error {
		noise := make([]byte, 700)
		_, _ = rand.Read(noise) // it never fails
		path := fmt.Sprintf("%s/docs/%s?owner_type=user&owner_id=%s", collection, id, owner)
		return send(http.MethodPut, path, rand.Text(), map[string]any{"metadata": map[string][]byte{"noise": noise}})
	}
	// To forget one of these facts also patches the note that it has replaced.
	ana := wire.Owner{Type: "user", ID: "ana"}
	remember := func(id string) error {
		fact := map[string]any{"owner": ana, "id": id, "text": id, "replaces": []string{id + "-note"}}
		return post("remember", id, fact)
	}
	var facts []string
	for i := range 50 {
		id := fmt.Sprint("fact", i)
		note := map[string]any{"owner": ana, "content": "A note."}
		n.Must(http.StatusCreated, http.MethodPut, limited+"/docs/"+id+"-note", note, nil)
		if err := remember(id); err != nil {
			t.Fatal(err)
		}
		facts = append(facts, id)
	}
	var flood sync.WaitGroup
	deadline := time.Now().Add(3 * time.Minute)
	for writer := range writers {
		flood.Go(func() {
			for stored := 0; stored < writesEach; {
				err := put(limited, "ana", fmt.Sprint("a", writer))
				if err == nil {
					stored++
				} else if time.Now().After(deadline) { // a stall or a compaction may have her refused for a while
					t.Errorf("on a roomy disk: %v", err)
					return
				}
			}
		})
	}
	flood.Wait()
	n.Must(http.StatusOK, http.MethodPost, "/v1/cluster/snapshot", nil, nil) // flushes what is in memory

	proctest.Eventually(t, "only Ana's new writes are refused, and only where she has a quota", func() error {
		disk.Fill(lowMark + 16<<20)
		err := put(limited, "ana", "a0")
		if err == nil {
			return ErrNotYet
		}
		if !strings.Contains(err.Error(), "retries of this owner's writes") {
			disk.Release() // the node has grown since, and its disk is low for everybody
			return err
		}
		if len(facts) == 0 {
			t.Fatal("no fact is left for another try")
		}
		retried := remember(facts[0])
		forgotten := post("forget", rand.Text(), map[string]any{"owner": ana, "ids": facts[:1]})
		facts = facts[1:]
		if err := errors.Join(retried, forgotten, put(limited, "ben", "b"), put(unlimited, "ana", "a0")); err != nil {
			return err
		}
		if put(limited, "ana", "a0") == nil { // the writes above may have passed only because the room has grown
			return ErrNotYet
		}
		return nil
	})
}
