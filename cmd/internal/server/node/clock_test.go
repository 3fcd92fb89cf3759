package node_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// startClocked starts a voter whose wall clock is ahead by offset. Its timers are so long that it never loses a leader.
func startClocked(t *testing.T, id string, offset *atomic.Int64, flags ...string) (base string) {
	t.Helper()
	config := modelConfig(t, id, t.TempDir(), "", append(flags, "--tick-interval", "200ms", "--promote-after", "100ms",
		"--heartbeat-timeout", "10s", "--election-timeout", "10s")...)
	base, stop := nodetest.StartWithClock(t, config, nodetest.Log(t), func() time.Time {
		return time.Now().Add(time.Duration(offset.Load()))
	})
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	return base
}

func TestFastClocksTakeNoDocumentFromTheLeader(t *testing.T) {
	const fortyDays = int64(40 * 24 * time.Hour)
	var leaderAhead, followersAhead atomic.Int64
	leader := startClocked(t, "n1", &leaderAhead)
	startClocked(t, "n2", &followersAhead, "--join", leader)
	startClocked(t, "n3", &followersAhead, "--join", leader)
	put := func(id string, lifetime time.Duration) {
		end := time.Now().Add(lifetime).Format(time.RFC3339Nano)
		nodetest.Request(t, "PUT", leader+notes+"/docs/"+id, fmt.Sprintf(`{"content":"x","expires_at":%q}`, end))
	}
	waitForCorrection := func(want int64) {
		proctest.Eventually(t, "the leader has compared the clocks", func() error {
			status := request[wire.Status](t, "GET", leader+"/v1/cluster/status", "")
			got := time.Duration(status.Nodes[0].ClockCorrectionMs) * time.Millisecond
			if (got - time.Duration(want)).Abs() > time.Minute {
				return fmt.Errorf("its correction is %v", got)
			}
			return nil
		})
	}
	put("week", 7*24*time.Hour)

	leaderAhead.Store(fortyDays)
	waitForCorrection(-fortyDays)
	nodetest.Request(t, "GET", leader+notes+"/docs/week", "")
	leaderAhead.Store(0)

	put("moment", 2*time.Second) // its deletion shows that the leader has swept
	followersAhead.Store(fortyDays)
	waitForCorrection(fortyDays)
	proctest.Eventually(t, "the leader sweeps", func() error {
		if c := request[wire.Collection](t, "GET", leader+notes, ""); c.Documents > 1 {
			return fmt.Errorf("%d documents", c.Documents)
		}
		return nil
	})
	nodetest.Request(t, "GET", leader+notes+"/docs/week", "")
}
