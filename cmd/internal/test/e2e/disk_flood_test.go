package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Each short write stores most of a megabyte, and a flood as a whole several times the size of a disk. One follower
// misses a part of the flood, and catches up during the rest.
//
//test:disk
func TestAFloodOfShortWritesLeavesNoFullDisk(t *testing.T) {
	noise := func(size int) []byte {
		b := make([]byte, size)
		_, _ = rand.Read(b) // it never fails
		return b
	}
	// An append stores the document's metadata again.
	t.Run("appends", func(t *testing.T) {
		document := func() any { return map[string]any{"metadata": map[string][]byte{"picture": noise(750_000)}} }
		floodDisks(t, document, http.MethodPost, "/snippets", "content")
	})
}

// floodDisks stores some documents, and sends many writes to a route below them. Each has one short field.
func floodDisks(t *testing.T, document func() any, method, route, field string) {
	const chats, writers, writes = 20, 64, 1500
	const mark = 100 << 20 // the default for these disks
	var disks []*proctest.Disk
	args := []string{"--profile", "small", "--disk-low-bytes", fmt.Sprint(mark)}
	c := proctest.Start(t, proctest.Options{Nodes: 3, Args: args, NodeArgs: func(n *proctest.Node) []string {
		disk := proctest.NewMemoryDisk(t, 400<<20)
		disks = append(disks, disk)
		n.Dir = filepath.Join(disk.Dir, n.ID)
		return nil
	}})
	leastFree := watchFreeSpace(t, disks)
	entrance := c.Leader()
	chat := func(i int) string { return fmt.Sprint(docs, "/chat", i%chats) }
	for i := range chats {
		entrance.Must(http.StatusCreated, http.MethodPut, chat(i), document(), nil)
	}

	ctx, cancel := context.WithTimeout(t.Context(), wayOutTimeout)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	var done atomic.Int64
	for writer := range writers {
		running.Go(func() {
			for done.Load() < writes && ctx.Err() == nil {
				a, err := entrance.Do(ctx, method, chat(writer)+route, map[string]any{field: rand.Text()},
					wire.HeaderIdempotencyKey, rand.Text())
				switch {
				case err != nil: // the node stays up, so the test has ended
					return
				case a.Status == http.StatusOK:
					done.Add(1)
				case a.Status == http.StatusServiceUnavailable || a.Status == http.StatusGatewayTimeout:
					contract.Pause(ctx, 300*time.Millisecond)
				default:
					t.Errorf("status %d: %.300s", a.Status, a.Body)
					return
				}
			}
		})
	}
	awaitWrites := func(count int64) {
		t.Helper()
		awaitWayOut(t, fmt.Sprint(count, " writes"), func() error {
			if leastFree() == 0 {
				t.Fatal("a disk had no space left")
			}
			if done.Load() < count {
				return errNotYet
			}
			return nil
		})
	}
	absent := c.Nodes[0]
	if absent == entrance {
		absent = c.Nodes[1]
	}
	awaitWrites(writes / 5)
	absent.Kill()
	awaitWrites(writes / 2)
	absent.Start()
	awaitWrites(writes)
	running.Wait()
	awaitEqualData(t, c)
	t.Logf("the least free space was %d MiB", leastFree()>>20)
	if leastFree() == 0 {
		t.Error("a disk had no space left")
	}
	if leastFree() > 2*mark {
		t.Error("no disk came near its mark, so the flood was too weak for this test")
	}
}
