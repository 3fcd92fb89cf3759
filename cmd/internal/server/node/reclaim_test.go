package node

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage"
)

func TestBetterProspectsEndTheLongestBackoff(t *testing.T) {
	const mib = 1 << 20
	const changeAt = 30*time.Minute + time.Second
	earlier := prospects{Waste: 100 * mib, Left: 40 * mib, Threshold: 64 * mib}
	for name, row := range map[string]struct {
		change func(p *prospects)
		ends   bool
	}{
		"a deletion":        {func(p *prospects) { p.Waste += 5 * mib }, true},
		"more free space":   {func(p *prospects) { p.Left += 5 * mib }, true},
		"a refused purge":   {func(p *prospects) { p.Wanted = true }, true},
		"a jam":             {func(p *prospects) { p.Due = true }, true},
		"a hardened jam":    {func(p *prospects) { p.Stopped = true }, true},
		"a refused write":   {func(p *prospects) { p.needsSpace = true }, true},
		"a truncated log":   {func(p *prospects) { p.Left += mib }, false},
		"less free space":   {func(p *prospects) { p.Left -= 30 * mib }, false},
		"an expired record": {func(p *prospects) { p.Waste += 1000 }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			awaitBetterProspects(t.Context(), maxReclaimBackoff, earlier, func() prospects {
				now := earlier
				if time.Since(began) >= changeAt {
					row.change(&now)
				}
				return now
			})
			waited := time.Since(began)
			if row.ends && (waited < changeAt || waited > changeAt+10*time.Second) || !row.ends && waited != time.Hour {
				t.Errorf("with %s, the backoff took %v", name, waited)
			}
		})
	}
}

func TestOnlyAWaitingWriteOrPurgeEndsThePauseAfterASuccess(t *testing.T) {
	const mib = 1 << 20
	outlook := func(waste uint64, wanted bool) storage.ReclaimOutlook {
		return storage.ReclaimOutlook{Waste: waste, Wanted: wanted}
	}
	for name, row := range map[string]struct {
		before, after prospects
		want          time.Duration
	}{
		"a deletion":            {prospects{}, prospects{outlook(99*mib, false), false}, time.Hour},
		"an unfinished request": {prospects{outlook(0, true), false}, prospects{outlook(0, true), false}, time.Hour},
		"a refused purge":       {prospects{}, prospects{outlook(0, true), false}, reclaimInterval},
		"a refused write":       {prospects{}, prospects{needsSpace: true}, reclaimInterval},
		"a deletion when low": {
			prospects{needsSpace: true}, prospects{outlook(99*mib, false), true}, reclaimInterval,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			pauseAfterSuccess(t.Context(), time.Hour, func() prospects {
				if time.Since(began) == 0 {
					return row.before
				}
				return row.after
			})
			if waited := time.Since(began); waited != row.want {
				t.Errorf("with %s, the pause took %v", name, waited)
			}
		})
	}
}
