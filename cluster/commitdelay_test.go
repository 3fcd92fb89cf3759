package cluster

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAnEntryWaitsOnlyForManySmallWrites(t *testing.T) {
	const (
		gap  = 100 * time.Microsecond // between two commands
		took = 3 * time.Millisecond
	)
	for name, c := range map[string]struct {
		writers, entryBytes int
		took                time.Duration
		commands            int
		closes              bool
		waits               time.Duration
	}{
		"few writers":         {writers: minWriters - 1, took: took},
		"a large entry":       {writers: 8, entryBytes: smallEntryBytes + 1, took: took},
		"all come back":       {writers: 8, took: took, commands: 8, waits: 8 * gap},
		"enough come back":    {writers: 100, took: took, commands: 20, waits: enoughCommands * gap},
		"one stays away":      {writers: 8, took: took, commands: 7, waits: took},
		"the disk is slow":    {writers: 8, took: time.Second, waits: maxCommitDelay},
		"the group is closed": {writers: 8, took: took, commands: 2, closes: true, waits: 2 * gap},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := (&Group{}).newProposals()
			sent := make(chan struct{})
			go func() {
				defer close(sent)
				for range c.commands {
					time.Sleep(gap)
					if err := p.enqueue(&proposal{done: make(chan struct{})}); err != nil {
						t.Error(err)
					}
				}
				if c.closes {
					p.close()
				}
			}()
			start := time.Now()
			p.delayCommit(c.writers, c.entryBytes, c.took)
			if waited := time.Since(start); waited != c.waits {
				t.Errorf("%s: it waited %v, want %v", name, waited, c.waits)
			}
			<-sent
			// From here on, a single command must wake the worker again.
			for !c.closes && p.waitingCommands() > 0 {
				p.take()
			}
			go func() {
				time.Sleep(gap)
				_ = p.enqueue(&proposal{done: make(chan struct{})})
			}()
			if batch := p.take(); len(batch) != 1 && !c.closes {
				t.Errorf("%s: the next entry has %d commands", name, len(batch))
			}
			time.Sleep(gap)
		})
	}
}
