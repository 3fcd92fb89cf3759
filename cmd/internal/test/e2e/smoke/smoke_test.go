package smoke

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Documents are written through all nodes, and read from all nodes with every consistency level.
func TestWriteAndReadAtEveryNode(t *testing.T) {
	BuildPrograms(t)
	c := proctest.Start(t, proctest.Options{Args: Steady})
	const count = 2000
	written := make([]Document, count)
	var forwarded atomic.Int64
	proctest.InParallel(t, 16, count, func(i int) error {
		node := c.Nodes[i%len(c.Nodes)]
		id := "doc-" + strconv.Itoa(i)
		answer, err := TryPut(node, id, "content of "+id)
		if err != nil {
			return err
		}
		if answer.Status != http.StatusCreated || answer.Index() == 0 {
			return fmt.Errorf("%s at %s: status %d, index %d: %.300s",
				id, node.ID, answer.Status, answer.Index(), answer.Body)
		}
		if answer.Header.Get(wire.HeaderForwardedBy) != "" {
			forwarded.Add(1)
		}
		written[i] = Document{ID: id, Content: "content of " + id, Index: answer.Index()}
		// Read it at once from another node.
		return ReadBack(c.Nodes[(i+1)%len(c.Nodes)], written[i], Levels[0])
	})
	if forwarded.Load() < count/2 {
		t.Errorf("only %d writes were forwarded by a follower", forwarded.Load())
	}
	for _, node := range c.Nodes {
		for _, level := range Levels {
			proctest.InParallel(t, 16, count, func(i int) error { return ReadBack(node, written[i], level) })
		}
	}
	t.Run("another analyzer", func(t *testing.T) { reindexUnderLoad(t, c) })
}

func TestLeaderKilledUnderLoadLosesNothing(t *testing.T) {
	BuildPrograms(t)
	c := proctest.Start(t, proctest.Options{})
	load := StartLoad(t, c)
	var gaps []time.Duration // without a leader
	for range 3 {
		load.WaitWrites(80)
		leader := c.Leader()
		killed := time.Now()
		leader.Kill()
		c.Leader()
		gaps = append(gaps, time.Since(killed))
		writable := WaitWritable(t, c, killed)
		t.Logf("killed %s; the next write succeeded after %v", leader.ID, writable.Round(time.Millisecond))
		load.WaitWrites(20)
		leader.Start()
		leader.WaitReady()
	}
	EndLoad(t, c, load)
	t.Logf("without a leader: %v", gaps)
	if LostLeaders(c) == 0 { // TestSIGTERMTransfersTheLeadership relies on the message
		t.Errorf("no node has logged %q", EarlyElection)
	}
	// Split votes cost more rounds, and other programs may need the CPU. But not every time.
	if limit := 15 * proctest.Election; slices.Min(gaps) > limit {
		t.Errorf("each election took longer than %v: %v", limit, gaps)
	}
}
