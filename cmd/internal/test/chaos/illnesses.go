package chaos

import (
	"encoding/base64"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// illness is a fault of one node that users of the cluster must hardly notice.
type illness struct {
	name string
	// run makes the node ill, backs up the cluster meanwhile, and cures the node.
	run func(r *illRun, n *proctest.Node)
}

var illnesses = []illness{
	{"slow_disk", (*illRun).slowDisk},
	{"frozen", (*illRun).freeze},
	{"far", (*illRun).moveAway},
	{"cut_off", (*illRun).cutOff},
	{"disk_full", (*illRun).fillDisk},
	{"behind", (*illRun).leaveBehind},
}

// chooseIllnesses returns the illnesses that o.Faults names. By default, it returns all that can run on this machine.
func chooseIllnesses(tb testing.TB, o Options) (chosen []illness) {
	tb.Helper()
	possible := slices.Clone(illnesses)
	if !o.Disks {
		tb.Log("without disk_full, which needs root")
		possible = slices.DeleteFunc(possible, func(ill illness) bool { return ill.name == "disk_full" })
	}
	if len(o.Faults) == 0 {
		return possible
	}
	for _, name := range o.Faults {
		at := slices.IndexFunc(possible, func(ill illness) bool { return ill.name == name })
		if at < 0 {
			tb.Fatalf("FAULTS names %q, which is no illness that can run here: DESIGN.md lists them", name)
		}
		chosen = append(chosen, possible[at])
	}
	return chosen
}

// holdAndBackUp lets the users work for a while, and then makes a backup.
func (r *illRun) holdAndBackUp() {
	time.Sleep(r.o.hold)
	r.backUp()
}

func (r *illRun) slowDisk(n *proctest.Node) {
	n.Syncs.Delay(300 * time.Millisecond)
	defer n.Syncs.Delay(0)
	r.holdAndBackUp()
}

func (r *illRun) freeze(n *proctest.Node) {
	n.Signal(syscall.SIGSTOP)
	defer n.Signal(syscall.SIGCONT)
	r.holdAndBackUp()
}

// moveAway adds a round-trip time of 300 ms between n and all other nodes and users. A short outage first breaks the
// open connections, so that new connections have to be set up over the slow links.
func (r *illRun) moveAway(n *proctest.Node) {
	defer r.network.Heal()
	others := []string{usersHost}
	for _, other := range r.cluster.Others(n) {
		others = append(others, other.ID)
	}
	setLinks := func(mode Mode) {
		for _, other := range others {
			r.network.Set(n.ID, other, mode)
			r.network.Set(other, n.ID, mode)
		}
	}
	setLinks(Mode{Kind: Reset})
	time.Sleep(100 * time.Millisecond)
	setLinks(Mode{Kind: Delay, Delay: 150 * time.Millisecond})
	r.holdAndBackUp()
}

// cutOff partitions n from the other nodes. The users can still reach it.
func (r *illRun) cutOff(n *proctest.Node) {
	r.network.isolate(n)
	defer r.network.Heal()
	r.holdAndBackUp()
}

// fillDisk fills n's disk until the node has far less free space than it requires to accept log entries. A little space
// stays free, because the process may exit on a completely full disk. The fault disk_full_follower tests that case.
func (r *illRun) fillDisk(n *proctest.Node) {
	r.disks[n.ID].Fill(32 << 20)
	defer r.disks[n.ID].Release()
	r.holdAndBackUp()
}

// leaveBehind keeps n down while the cluster receives more data than fits into n's memory limit. It then restarts n,
// and begins the backup while n catches up.
func (r *illRun) leaveBehind(n *proctest.Node) {
	n.Kill()
	r.writeBulk((r.o.memoryMiB + r.o.memoryMiB/4) << 20)
	n.Start()
	proctest.Eventually(r.tb, n.ID+" responds", func() error {
		_, err := n.Self()
		return err
	})
	// Log entries pile up in the node only if they arrive faster than it applies them. Stalling the state machine makes
	// that happen on any machine. Slowing it down with a lot of text to index would cost CPU time.
	n.Arm("fsm.commit.before=sleep(12000)@1")
	defer n.Arm("")
	r.backUp()
	n.WaitReady()
}

// Each document that writeBulk writes has bulkSnippets snippets, each with a vector of bulkVectorBytes bytes.
const bulkSnippets, bulkVectorBytes = 100, 6 << 10

// writeBulk adds roughly the given number of bytes to the Raft log. It keeps replacing the same few documents, so that
// backups stay small.
func (r *illRun) writeBulk(bytes int64) {
	versions := []wire.DocumentInput{bulkDocument(), bulkDocument()}
	const writers = 4
	var writing sync.WaitGroup
	defer writing.Wait()
	for writer := range writers {
		writing.Go(func() {
			for i := range bytes / (writers * bulkSnippets * bulkVectorBytes) {
				_, _, err := r.admin.PutDocument(r.tb.Context(), "bulk", strconv.Itoa(writer), versions[i%2])
				if err != nil {
					r.tb.Errorf("a large write has failed: %v", err)
					return
				}
			}
		})
	}
}

func bulkDocument() (document wire.DocumentInput) {
	for range bulkSnippets {
		var vector []byte
		for len(vector) < bulkVectorBytes {
			vector = binary.LittleEndian.AppendUint32(vector, math.Float32bits(rand.Float32()))
		}
		snippet := wire.SnippetInput{Content: "note", VectorBase64: base64.StdEncoding.EncodeToString(vector)}
		document.Snippets = append(document.Snippets, snippet)
	}
	return document
}
