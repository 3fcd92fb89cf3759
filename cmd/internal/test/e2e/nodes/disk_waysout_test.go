package nodes

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// wayOutMark is --disk-low-bytes. wayOutTimeout bounds the filling of the disks, and the wait for their space.
	wayOutMark    = 256 << 20
	wayOutTimeout = 10 * time.Minute
)

// Three nodes fill their disks with their own data. Half of it is deleted, as the runbook says, and that is all it
// takes to write again. `make disk` can set the sizes of the disks in MiB, and the profile.
func TestTheWaysOutOfFullDisks(t *testing.T) {
	OnlyIn(t, "disk")
	sizes := strings.Fields(cmp.Or(os.Getenv("SNIPDB_DISK_SIZES"), "700 700 700"))
	for _, way := range []struct {
		name     string
		document func(random *rand.ChaCha8) *wire.DocumentInput
		restart  bool
		sizes    []string
	}{
		{"documents", largeMetadata, false, sizes},
		{"vectors", manyVectors, false, sizes},
		{"restart", largeMetadata, true, sizes},
		// The node with the large disk ends up as the leader.
		{"unequal", largeMetadata, false, append(slices.Clone(sizes[1:]), "10000")},
	} {
		t.Run(way.name, func(t *testing.T) {
			c, disks := startOnOwnDisks(t, way.sizes)
			leastFree := watchFreeSpace(t, disks)
			written := fillUntilLow(t, c, way.document)
			if way.restart {
				for _, n := range c.Nodes {
					n.Kill()
				}
				for _, n := range c.Nodes {
					n.Start()
				}
				c.Leader()
			}
			for owner := 0; owner < 10; owner += 2 {
				deleteOwnerOnLowDisks(t, c, owner)
			}
			deleted := time.Now()
			// The log and the memtables may free enough for some writes, but not for a third of the data.
			random := rand.NewChaCha8([32]byte{1})
			for again := 0; again < written/3; again += fillBatch {
				awaitWayOut(t, "writes resume", func() error { return putBatch(c, random, way.document) })
			}
			t.Logf("%d documents filled the disks; a third of them was written again %v after the deletion; "+
				"the least free space was %d MiB", written, time.Since(deleted).Round(time.Second), leastFree()>>20)
			awaitEqualData(t, c)
			if leastFree() == 0 {
				t.Error("a disk had no space left")
			}
		})
	}
}

func awaitWayOut(t *testing.T, what string, check func() error) {
	t.Helper()
	if err := proctest.Until(wayOutTimeout, check); err != nil {
		t.Fatalf("%s: not after %v: %v", what, wayOutTimeout, err)
	}
}

func awaitEqualData(t *testing.T, c *proctest.Cluster) {
	t.Helper()
	awaitWayOut(t, "all nodes have the same data", func() error {
		if code, out := Snipctl(t, c.Nodes, "check", "consistency", "--deep"); code != 0 {
			return fmt.Errorf("the deep check: %s", out)
		}
		return nil
	})
}

func startOnOwnDisks(t *testing.T, sizes []string) (c *proctest.Cluster, disks []*proctest.Disk) {
	for _, size := range sizes {
		mib, err := strconv.Atoi(size)
		if err != nil {
			t.Fatalf("the size of a disk: %v", err)
		}
		disks = append(disks, proctest.NewMemoryDisk(t, mib<<20))
	}
	args := []string{
		"--disk-low-bytes", fmt.Sprint(wayOutMark), "--profile", cmp.Or(os.Getenv("SNIPDB_DISK_PROFILE"), "small"),
	}
	next := 0
	return proctest.Start(t, proctest.Options{Nodes: len(disks), Args: args, NodeArgs: func(n *proctest.Node) []string {
		n.Dir = filepath.Join(disks[next].Dir, n.ID)
		next++
		return nil
	}}), disks
}

// watchFreeSpace returns a function that says the least free space that any of the disks has had.
func watchFreeSpace(t *testing.T, disks []*proctest.Disk) func() int64 {
	var mu sync.Mutex
	least := disks[0].Free()
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for contract.Pause(t.Context(), 10*time.Millisecond) {
			mu.Lock()
			for _, disk := range disks {
				least = min(least, disk.Free())
			}
			mu.Unlock()
		}
	})
	t.Cleanup(watcher.Wait)
	return func() int64 {
		mu.Lock()
		defer mu.Unlock()
		return least
	}
}

func largeMetadata(random *rand.ChaCha8) *wire.DocumentInput {
	noise := make([]byte, 15_000)
	_, _ = random.Read(noise)
	return &wire.DocumentInput{
		Snippets: []wire.SnippetInput{{Content: "A note."}},
		Metadata: json.RawMessage(`{"result":"` + base64.StdEncoding.EncodeToString(noise) + `"}`),
	}
}

func manyVectors(random *rand.ChaCha8) *wire.DocumentInput {
	in := &wire.DocumentInput{}
	for range 8 {
		vector := base64.StdEncoding.EncodeToString(bench.Vector(fmt.Sprint(random.Uint64()), 1024))
		in.Snippets = append(in.Snippets, wire.SnippetInput{Content: "A note.", VectorBase64: vector})
	}
	return in
}

const fillBatch = 50

// putBatch stores fillBatch documents of ten owners, with random ids. Its error names the reason of a refusal.
func putBatch(c *proctest.Cluster, random *rand.ChaCha8, document func(*rand.ChaCha8) *wire.DocumentInput) error {
	var operations []wire.Operation
	for i := range fillBatch {
		in := document(random)
		in.Owner = &wire.Owner{Type: "user", ID: fmt.Sprint(i % 10)}
		operations = append(operations, wire.Operation{Op: "put_doc", ID: fmt.Sprintf("%x", random.Uint64()), Doc: in})
	}
	path := strings.TrimSuffix(Docs, "/docs") + "/batch"
	answer, err := c.Leader().Do(context.Background(), http.MethodPost, path, map[string]any{"operations": operations})
	if err == nil && answer.Status != http.StatusOK {
		err = fmt.Errorf("status %d: %.300s", answer.Status, answer.Body)
	}
	return err
}

// fillUntilLow writes until the cluster has refused everything for longer than a node needs to notice waste and to
// compact it. It returns the number of documents.
func fillUntilLow(t *testing.T, c *proctest.Cluster, document func(*rand.ChaCha8) *wire.DocumentInput) (written int) {
	const refusedFor = 15 * time.Second
	random := rand.NewChaCha8([32]byte{})
	for began := time.Now(); time.Since(began) < wayOutTimeout; written += fillBatch {
		if err := proctest.Until(refusedFor, func() error { return putBatch(c, random, document) }); err != nil {
			if !strings.Contains(err.Error(), "disk") {
				t.Fatalf("after %d documents: %v", written, err)
			}
			return written
		}
	}
	t.Fatalf("the disks still have space after %d documents", written)
	return written
}

func deleteOwnerOnLowDisks(t *testing.T, c *proctest.Cluster, owner int) {
	path := fmt.Sprint(Docs, "?owner_type=user&owner_id=", owner)
	proctest.Eventually(t, "an owner is deleted", func() error {
		answer, err := c.Leader().Do(t.Context(), http.MethodDelete, path, nil)
		if err != nil {
			return err
		}
		var out struct{ More bool }
		if answer.Status != http.StatusOK || answer.JSON(&out) != nil || out.More {
			return fmt.Errorf("status %d: %.300s", answer.Status, answer.Body)
		}
		return nil
	})
}
