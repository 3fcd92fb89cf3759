package nodes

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
	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Each short append stores 750 KB again, and the flood as a whole several times the size of a disk. One follower
// misses a part of the flood, and catches up during the rest.
func TestAFloodOfAppendsLeavesNoFullDisk(t *testing.T) {
	OnlyIn(t, "disk")
	const chats, writers, appends = 20, 64, 1500
	const mark = 100 << 20
	var disks []*proctest.Disk
	args := []string{"--profile", "small", "--disk-low-bytes", fmt.Sprint(mark)}
	c := proctest.Start(t, proctest.Options{Nodes: 3, Args: args, NodeArgs: func(n *proctest.Node) []string {
		disk := proctest.NewMemoryDisk(t, 330<<20)
		disks = append(disks, disk)
		n.Dir = filepath.Join(disk.Dir, n.ID)
		return nil
	}})
	leastFree := watchFreeSpace(t, disks)
	entrance := c.Leader()
	chat := func(i int) string { return fmt.Sprint(Docs, "/chat", i%chats) }
	for i := range chats {
		picture := make([]byte, 750_000)
		_, _ = rand.Read(picture) // it never fails
		body := map[string]any{"metadata": map[string][]byte{"picture": picture}}
		entrance.Must(http.StatusCreated, http.MethodPut, chat(i), body, nil)
	}

	ctx, cancel := context.WithTimeout(t.Context(), wayOutTimeout)
	var flood sync.WaitGroup
	defer flood.Wait()
	defer cancel()
	var done atomic.Int64
	for writer := range writers {
		flood.Go(func() {
			for done.Load() < appends && ctx.Err() == nil {
				a, err := entrance.Do(ctx, http.MethodPost, chat(writer)+"/snippets", map[string]any{"content": "A turn."},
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
	awaitAppends := func(count int64) {
		t.Helper()
		awaitWayOut(t, fmt.Sprint(count, " appends"), func() error {
			if leastFree() == 0 {
				t.Fatal("a disk had no space left")
			}
			if done.Load() < count {
				return ErrNotYet
			}
			return nil
		})
	}
	absent := c.Nodes[0]
	if absent == entrance {
		absent = c.Nodes[1]
	}
	awaitAppends(appends / 5)
	absent.Kill()
	awaitAppends(appends / 2)
	absent.Start()
	awaitAppends(appends)
	flood.Wait()
	awaitEqualData(t, c)
	t.Logf("the least free space was %d MiB", leastFree()>>20)
	if leastFree() == 0 {
		t.Error("a disk had no space left")
	}
	if leastFree() > 2*mark {
		t.Error("no disk came near its mark, so the flood was too weak for this test")
	}
}
