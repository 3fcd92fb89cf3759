package cluster

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// A node that refuses writes never fills its memtables or its log, so it must free their space without that.
func TestALowDiskGetsItsSpaceBackWithoutWrites(t *testing.T) {
	const mark = 1 << 30
	for name, left := range map[string]uint64{"low": mark / 2, "full": mark / 8, "too low for a write": mark + 1} {
		t.Run(name, func(t *testing.T) {
			var unflushed atomic.Uint64
			refused := make(chan struct{})
			c := newTestCluster(t)
			c.opts = func(_ string, o *nodeOptions) {
				o.tuning.upkeepInterval = 20 * time.Millisecond
				o.Admission.DiskLowBytes = mark
				o.Admission.DiskFree = func() (uint64, uint64, error) { return 2 * mark, 1 << 40, nil }
			}
			c.parts = func(_ string, p *Parts) {
				p.Unflushed = unflushed.Load
				p.BeforeSnapshot = func() error {
					select {
					case <-refused:
					case <-t.Context().Done():
					}
					unflushed.Store(0)
					return nil
				}
			}
			n := c.start("n1", 0)
			c.allReady()
			unflushed.Store(2*mark - left)
			waitFor(t, "a write is refused", func() bool {
				_, err := n.Propose(t.Context(), put("d", "x"))
				return reasonOf(err) == contract.DiskLow
			})
			close(refused)
			c.write("d", "y")
			waitFor(t, "a snapshot", func() bool { return n.snapshots.index() > 0 })
		})
	}
}
