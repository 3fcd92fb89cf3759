package cluster

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
)

// All members restart at new addresses, and then at each other's. Without a leader, nobody can
// change the configuration.
func TestAllMembersMoveAtOnce(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	ids := []string{"n1", "n2", "n3"}
	moves := map[string]func(){
		"to new addresses": func() {
			for _, id := range ids {
				c.nodes[id].proxy.close()
				c.nodes[id].proxy = newProxy(t, c.net, id)
			}
		},
		"to each other's": func() {
			first := c.nodes["n1"].proxy
			c.nodes["n1"].proxy, c.nodes["n2"].proxy, c.nodes["n3"].proxy = c.nodes["n2"].proxy, c.nodes["n3"].proxy, first
		},
	}
	for _, where := range []string{"to new addresses", "to each other's"} {
		c.write("d", "before they move "+where)
		for _, id := range ids {
			c.stop(id)
		}
		moves[where]()
		// It is enough that the others know n1.
		c.start("n1", 0)
		c.start("n2", 0, "n1")
		c.start("n3", 0, "n1")
		c.allReady()
		eventually(t, "the configuration has them "+where, func() error {
			leader := c.leader()
			for _, id := range ids {
				at := c.nodes[id].proxy.listener.Addr().String()
				s, _ := leader.replica.server(id)
				if row, _ := leader.roster.row(id); s.Address != serverAddress(id, at) || row.RaftAddr != at {
					return fmt.Errorf("%s is at %s, the configuration has %v, the row %v", id, at, s, row)
				}
			}
			return nil
		})
		c.write("d", "after they moved "+where)
	}
}

// watchedSnapshots calls a function before it opens a snapshot.
type watchedSnapshots struct {
	raft.SnapshotStore
	beforeOpen func()
}

func (s watchedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.beforeOpen()
	return s.SnapshotStore.Open(id)
}

// The leader's snapshot has the leader's old address. The joining node's disk fills up while it installs the snapshot,
// so it doesn't get the later entry with the new address.
func TestAJoiningNodeIgnoresTheAddressesInASnapshot(t *testing.T) {
	var free atomic.Uint64
	free.Store(plenty)
	resume := make(chan struct{})
	c := newTestCluster(t)
	install := sync.OnceFunc(func() { close(resume) })
	defer install()
	c.parts = func(id string, p *Parts) {
		if id == "n2" {
			p.Snapshots = watchedSnapshots{p.Snapshots, func() {
				free.Store(full)
				<-resume
			}}
		}
	}
	c.opts = func(id string, o *nodeOptions) {
		o.useDefaultTimers()
		o.TrailingBytes = 1
		if id == "n2" {
			o.Admission.DiskLowBytes = 1 << 30
			o.Admission.DiskFree = func() (uint64, uint64, error) { return free.Load(), 1 << 40, nil }
		}
	}
	n1 := c.start("n1", 0)
	c.allReady()
	c.recorded()
	c.write("d", "in the snapshot")
	_, err := n1.Snapshot(t.Context())
	must(t, err)
	c.stop("n1")
	old := n1.proxy
	t.Cleanup(old.close)
	n1.proxy = newProxy(t, c.net, "n1")
	c.start("n1", 0)
	waitFor(t, "n1 has moved", func() bool { return n1.roster.isRecorded(n1.roster.ownRow()) })

	n2 := c.start("n2", 0, "n1")
	waitFor(t, "n2's disk is full", func() bool { return n2.gate.Disk().Full })
	install()
	waitFor(t, "n2 has the snapshot", func() bool { return len(n2.Members()) > 0 })
	member := n2.Members()[0]
	if member.RaftAddr != old.listener.Addr().String() {
		t.Fatalf("n2 has %+v, want the old address", member)
	}
	eventually(t, "n2 reaches n1", func() error {
		return n2.endpoint.Call(t.Context(), member.RaftAddr, "n1", routeStatus, &empty{}, &statusResponse{})
	})
	err = n2.endpoint.Call(t.Context(), member.RaftAddr, "n3", routeStatus, &empty{}, &empty{})
	if !errors.Is(err, errOutdatedAddresses) {
		t.Errorf("a call to a former member: %v", err)
	}
	if urls := n2.joinWatch.others(); len(urls) > 0 {
		t.Errorf("n2 polls %v", urls)
	}
}
