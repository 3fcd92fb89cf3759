package nodes

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// lowMark is --disk-low-bytes of the nodes on the small disk. With less free space the leader refuses
// writes; with less than a quarter of it a follower accepts no log entries.
const lowMark = 32 << 20

// onSmallDisk starts three nodes. The named ones have their data on a small disk.
func onSmallDisk(t *testing.T, bytes, mark int, named ...string) (c *proctest.Cluster, disk *proctest.Disk) {
	t.Helper()
	disk = proctest.NewMemoryDisk(t, bytes)
	c = proctest.Start(t, proctest.Options{NodeArgs: func(n *proctest.Node) []string {
		if !slices.Contains(named, n.ID) {
			return nil
		}
		n.Dir = filepath.Join(disk.Dir, n.ID)
		return []string{"--disk-low-bytes", fmt.Sprint(mark)}
	}})
	return c, disk
}

// makeLeader transfers the leadership to the node.
func makeLeader(t *testing.T, n *proctest.Node) {
	t.Helper()
	proctest.Eventually(t, n.ID+" leads", func() error {
		if n.Role() == "leader" {
			return nil
		}
		_, _ = n.Do(context.Background(), http.MethodPost, "/v1/cluster/transfer-leader", map[string]any{"to": n.ID})
		return ErrNotYet
	})
}

// noRestarts returns a function that checks that no node has ended since.
func noRestarts(t *testing.T, c *proctest.Cluster) (check func()) {
	pids := map[string]int{}
	for _, n := range c.Nodes {
		pids[n.ID] = n.Pid()
	}
	return func() {
		t.Helper()
		for _, n := range c.Nodes {
			if !n.Running() || n.Pid() != pids[n.ID] {
				t.Errorf("%s ended or was restarted:\n%s", n.ID, n.Log())
			}
		}
	}
}

// waitCaughtUp waits until the node has the last document, and then reads all of them from every node.
func waitCaughtUp(t *testing.T, c *proctest.Cluster, n *proctest.Node, written []Document) {
	t.Helper()
	proctest.Eventually(t, n.ID+" has caught up", func() error {
		return ReadBack(n, written[len(written)-1], Levels[0])
	})
	for _, n := range c.Nodes {
		ReadAll(t, n, written)
	}
}

// A follower whose disk is full accepts no log entries. It still serves reads, the other nodes still
// accept writes, and it catches up when there is space again.
func TestFollowerOnAFullDisk(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c, disk := onSmallDisk(t, 96<<20, lowMark, "n1")
	checkNoRestarts := noRestarts(t, c)
	small := c.Nodes[0]
	two := c.Others(small)
	makeLeader(t, two[0])
	written := Fill(t, c.Nodes, "before", 50)
	small.WaitApplied(written[len(written)-1].Index)
	disk.Fill(lowMark / 8)
	proctest.Eventually(t, small.ID+" accepts no entries", func() error {
		if small.Metric("snipdb_cluster_disk_full") != 1 {
			return ErrNotYet
		}
		return nil
	})
	written = append(written, Fill(t, two, "full", 100)...)
	if waits := small.Metric("snipdb_storage_space_waits_total"); waits != 0 {
		t.Errorf("%v writes of the follower waited for space", waits)
	}
	disk.Fill(0) // now not even the memtables can be flushed
	written = append(written, Fill(t, two, "nothing", 100)...)
	if err := ReadBack(small, written[0], "consistency=local"); err != nil {
		t.Errorf("a read with a full disk: %v", err)
	}
	self, err := small.Self()
	if err != nil || self.Role == "leader" || !strings.Contains(strings.Join(self.Errors, " "), "disk") {
		t.Errorf("the status does not report the full disk: %+v, %v", self, err)
	}
	disk.Release()
	waitCaughtUp(t, c, small, written)
	checkNoRestarts()
}

// Writes fill the leader's disk. It transfers the leadership to a node with space before a write fails.
// As a follower it accepts no more entries, and it catches up when there is space again.
func TestLeaderOnAFullDiskTransfersTheLeadership(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c, disk := onSmallDisk(t, 128<<20, lowMark, "n1")
	checkNoRestarts := noRestarts(t, c)
	small := c.Nodes[0]
	makeLeader(t, small)
	written := Fill(t, c.Nodes, "before", 50)
	disk.Fill(60 << 20)

	f := NewFlood(small)
	f.Bytes = 16 << 10
	stop := f.Start("fill", 16)
	proctest.Eventually(t, "another node leads", func() error {
		if small.Role() == "leader" {
			return fmt.Errorf("%d bytes free", disk.Free())
		}
		return nil
	})
	stop()
	t.Logf("%d writes accepted, refused %v; %d MiB free", len(f.Accepted), f.Refused, disk.Free()>>20)
	written = append(written, Fill(t, c.Nodes, "over", 200)...)
	if waits := small.Metric("snipdb_storage_space_waits_total"); waits != 0 {
		t.Errorf("%v writes waited for space: the reserve is too small", waits)
	}
	// Another program takes most of the reserve.
	disk.Fill(lowMark / 8)
	written = append(written, Fill(t, c.Nodes, "more", 200)...)
	// On a busy machine it may be elected again, and then transfers the leadership again.
	proctest.Eventually(t, small.ID+" is not the leader", func() error {
		if small.Role() == "leader" {
			return ErrNotYet
		}
		return nil
	})

	disk.Release()
	waitCaughtUp(t, c, small, written)
	checkNoRestarts()
	verifyAccepted(t, c, f.Accepted)
}

// All disks are full. Every node refuses writes with the reason disk_low, but serves reads and
// deletions. Writes work again as soon as there is space.
func TestAllDisksFull(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c, disk := onSmallDisk(t, 192<<20, lowMark, "n1", "n2", "n3")
	checkNoRestarts := noRestarts(t, c)
	written := Fill(t, c.Nodes, "before", 50)
	leader := c.Leader()
	disk.Fill(2 * lowMark)
	f := NewFlood(leader)
	f.Bytes = 16 << 10
	stop := f.Start("fill", 16)
	proctest.Eventually(t, "the disk is low", func() error {
		f.Mu.Lock()
		defer f.Mu.Unlock()
		if f.Refused["503 overloaded disk_low"] == 0 {
			return fmt.Errorf("%d accepted, %d bytes free", len(f.Accepted), disk.Free())
		}
		return nil
	})
	stop()
	t.Logf("until the disk was low: %d writes accepted, refused %v", len(f.Accepted), f.Refused)
	// Concurrent writes are refused slightly above the mark. Another program takes the disk below it.
	disk.Fill(lowMark - 1<<20)
	proctest.Eventually(t, "the smallest write is refused", func() error {
		answer, err := TryPut(leader, "small", "x")
		if err == nil && answer.Problem().Reason != "disk_low" {
			err = fmt.Errorf("status %d", answer.Status)
		}
		return err
	})
	for _, n := range c.Nodes {
		// Not checked once: on a busy machine there may be no leader for a moment.
		proctest.Eventually(t, "a write through "+n.ID+" is refused", func() error {
			answer, err := TryPut(n, "refused", "x")
			if err == nil && (answer.Problem().Reason != "disk_low" || BadRefusal(answer) != "") {
				err = fmt.Errorf("status %d, %s: %.300s", answer.Status, BadRefusal(answer), answer.Body)
			}
			return err
		})
		for _, level := range Levels {
			proctest.Eventually(t, "reads are served", func() error {
				return ReadBack(n, written[0], level)
			})
		}
		last := written[len(written)-1].ID
		proctest.Eventually(t, "a deletion through "+n.ID, func() error {
			answer, err := n.Do(context.Background(), http.MethodDelete, Docs+"/"+last, nil)
			if err == nil && answer.Status != http.StatusNoContent && answer.Status != http.StatusNotFound {
				err = fmt.Errorf("status %d: %.300s", answer.Status, answer.Body)
			}
			return err
		})
		written = written[:len(written)-1]
	}
	disk.Release()
	proctest.Eventually(t, "writes are accepted again", func() error {
		answer, err := TryPut(leader, "after", "x")
		if err == nil && answer.Status >= 300 {
			err = fmt.Errorf("status %d: %.300s", answer.Status, answer.Body)
		}
		return err
	})
	for _, n := range c.Nodes {
		ReadAll(t, n, written)
	}
	checkNoRestarts()
	verifyAccepted(t, c, f.Accepted)
}

// A node has filled its disk with its own data. Deleting half of that is all that it takes to write again.
func TestDeletionsMakeRoomOnAFullDisk(t *testing.T) {
	BuildPrograms(t)
	disk := proctest.NewMemoryDisk(t, 256<<20)
	n := proctest.Start(t, proctest.Options{Nodes: 1, NodeArgs: func(n *proctest.Node) []string {
		n.Dir = filepath.Join(disk.Dir, n.ID)
		return []string{"--disk-low-bytes", fmt.Sprint(lowMark)}
	}}).Nodes[0]
	write := func(i int) (*proctest.Answer, error) {
		in := &wire.DocumentInput{Metadata: json.RawMessage(fmt.Sprintf(`{"half":%d}`, i%2))}
		for k := range 16 {
			vector := base64.StdEncoding.EncodeToString(bench.Vector(fmt.Sprint(i, k), 1024))
			in.Snippets = append(in.Snippets, wire.SnippetInput{Content: "x", VectorBase64: vector})
		}
		return n.Do(t.Context(), http.MethodPut, fmt.Sprint(Docs, "/d", i), in)
	}
	written := 0
	proctest.Eventually(t, "the disk is low", func() error {
		for {
			answer, err := write(written)
			if err != nil || answer.Status != http.StatusCreated {
				if disk.Free() < 3*lowMark && err == nil && answer.Problem().Reason == "disk_low" {
					return nil
				}
				return fmt.Errorf("%d bytes are free: %v, %+v", disk.Free(), err, answer)
			}
			written++
		}
	})
	n.Must(http.StatusOK, http.MethodPost, "/v1/cluster/snapshot", nil, nil)
	before := disk.Free()
	for more := true; more; {
		var out struct{ More bool }
		n.Must(http.StatusOK, http.MethodDelete, Docs+"?filter="+url.QueryEscape(`{"half":1}`), nil, &out)
		more = out.More
	}
	// On so small a disk, a third of the waste is too little for another round once there is room to write.
	proctest.Eventually(t, "the space is free", func() error {
		if freed, deleted := disk.Free()-before, int64(written/2)*16*4096; freed < deleted/3 {
			return fmt.Errorf("%d bytes are, of %d", freed, deleted)
		}
		return nil
	})
	proctest.Eventually(t, "a write is accepted", func() error {
		answer, err := write(written)
		if err == nil && answer.Status != http.StatusCreated {
			err = fmt.Errorf("status %d: %.300s", answer.Status, answer.Body)
		}
		return err
	})
	for i := 0; i < written; i += 2 {
		n.Must(http.StatusOK, http.MethodGet, fmt.Sprint(Docs, "/d", i, "?with_embeddings=base64"), nil, nil)
	}
	if waits := n.Metric("snipdb_storage_space_waits_total"); waits != 0 {
		t.Errorf("%v writes waited for space", waits)
	}
}

// Another program takes all space of the leader's disk at once; --disk-low-bytes is too small to help.
// Another node becomes the leader. The node without space keeps running and catches up later.
func TestLeaderWhoseDiskFillsAtOnce(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c, disk := onSmallDisk(t, 96<<20, 4096, "n1")
	checkNoRestarts := noRestarts(t, c)
	small := c.Nodes[0]
	makeLeader(t, small)
	load := StartLoad(t, c)
	load.WaitWrites(80)
	proctest.Eventually(t, "another node leads", func() error {
		disk.Fill(0)
		for _, n := range c.Others(small) {
			if n.Role() == "leader" {
				return nil
			}
		}
		return ErrNotYet
	})
	load.WaitWrites(80)
	disk.Release()
	load.WaitWrites(80)
	EndLoad(t, c, load)
	checkNoRestarts()
}

// A node with a full disk stops on SIGTERM: cleanly, or with an error that says that writes were
// waiting for space. When there is space again, it starts and has all its data.
func TestStopOnAFullDisk(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c, disk := onSmallDisk(t, 96<<20, 4096, "n1")
	small := c.Nodes[0]
	makeLeader(t, small)
	load := StartLoad(t, c)
	load.WaitWrites(100)
	proctest.Eventually(t, "the node has noticed the full disk", func() error {
		disk.Fill(0)
		if small.Metric("snipdb_storage_space_waits_total") < 1 && small.Metric("snipdb_cluster_disk_full") != 1 {
			return ErrNotYet
		}
		return nil
	})
	disk.Fill(0)
	small.Signal(syscall.SIGTERM)
	err := small.Wait()
	if err != nil && !strings.Contains(small.Log(), "exiting to protect the data") {
		t.Errorf("it ended with %v, but does not log why:\n%s", err, small.Log())
	}
	disk.Fill(0)
	small.Start()
	load.WaitWrites(80)
	disk.Release()
	proctest.Eventually(t, small.ID+" runs again", func() error {
		if !small.Running() {
			small.Start() // as systemd would
		}
		if small.Role() == "" {
			return ErrNotYet
		}
		return nil
	})
	small.WaitReady()
	EndLoad(t, c, load)
}
