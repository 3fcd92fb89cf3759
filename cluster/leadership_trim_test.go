package cluster

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/snipdb/snipdb/cluster/admission"
	"github.com/snipdb/snipdb/fsm/command"
)

func TestTheLimitOfStoredResults(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for _, tt := range []struct {
		name       string
		disk, mark uint64 // the leader's; 0: its disk can't be read, and the default mark
		isLow      bool
		voter      progressResponse
		want       uint64
	}{
		{name: "a tenth of the disk", disk: 100 * gib, voter: progressResponse{DiskBytes: 200 * gib}, want: 10 * gib},
		{name: "a smaller voter", disk: 100 * gib, voter: progressResponse{DiskBytes: 50 * gib}, want: 5 * gib},
		{name: "a voter of an older release", disk: 100 * gib, want: 10 * gib},
		{name: "only the voter's size is known", voter: progressResponse{DiskBytes: 50 * gib}, want: 5 * gib},
		{name: "no size is known", isLow: true, want: 0},
		{name: "a low disk", disk: 100 * gib, isLow: true, want: 256 * mib},
		{name: "a small low disk", disk: 400 * mib, isLow: true, want: 8 * mib},
		{name: "a low voter", disk: 100 * gib, voter: progressResponse{DiskLow: true}, want: 256 * mib},
		{name: "a smaller low voter", disk: 100 * gib, voter: progressResponse{DiskBytes: 400 * mib, DiskLow: true},
			want: 8 * mib},
		{name: "a configured mark", disk: 100 * gib, mark: 8 * gib, isLow: true, want: gib},
		{name: "a huge mark doesn't raise the limit", disk: 10 * gib, mark: 9 * gib, isLow: true, want: gib},
	} {
		o := admission.Options{DiskLowBytes: tt.mark}
		o.DiskFree = func() (free, total uint64, err error) {
			if tt.disk == 0 {
				return 0, 0, errors.New("no such disk")
			}
			return 0, tt.disk, nil
		}
		if got := resultLimit(o, tt.isLow, map[raft.ServerID]progressResponse{"n2": tt.voter}); got != tt.want {
			t.Errorf("%s: the limit is %d, want %d", tt.name, got, tt.want)
		}
	}
}

func TestTheLeaderTrimsForTheDiskOfAFollower(t *testing.T) {
	const mark, large, small = 1 << 30, 1000 << 30, 200 << 30
	type disk struct{ free, size atomic.Uint64 }
	disks := map[string]*disk{"n1": {}, "n2": {}, "n3": {}}
	var limit atomic.Uint64
	var due atomic.Int32 // commands
	c := newTestCluster(t)
	c.opts = func(id string, o *nodeOptions) {
		d := disks[id]
		d.free.Store(plenty)
		d.size.Store(large)
		o.useDefaultTimers()
		o.Admission.DiskLowBytes = mark
		o.Admission.DiskFree = func() (uint64, uint64, error) { return d.free.Load(), d.size.Load(), nil }
	}
	c.parts = func(_ string, p *Parts) {
		p.ResultsToTrim = func(_ context.Context, bytes uint64) (*command.Command, bool, error) {
			limit.Store(bytes)
			if due.Load() == 0 {
				return nil, false, nil
			}
			due.Add(-1)
			purge := &command.Purge{Results: []*command.PurgedResult{{}, {}}}
			return &command.Command{Op: &command.Command_Purge{Purge: purge}}, true, nil
		}
	}
	c.three()
	follower := disks[c.follower().id]
	waitFor(t, "the limit is a tenth of the disks", func() bool { return limit.Load() == large/10 })
	follower.size.Store(small)
	waitFor(t, "the limit is a tenth of the smallest disk", func() bool { return limit.Load() == small/10 })

	follower.free.Store(lowish)
	waitFor(t, "the limit is an eighth of the mark", func() bool { return limit.Load() == mark/8 })
	trimmed := c.leader().metrics.trimmedResults
	due.Store(200) // too many to wait for a check of the disks after each
	waitFor(t, "the results are trimmed", func() bool { return testutil.ToFloat64(trimmed) == 400 })

	follower.free.Store(plenty)
	waitFor(t, "the limit has risen again", func() bool { return limit.Load() == small/10 })
}
