package backups

import (
	"context"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// A backup of several shards ends by archiving the entries that each shard has written during the backup. So the
// coordinator pins the shards' logs, which keeps these entries from being truncated. A pin expires unless it is
// renewed, because the coordinator may die.
const (
	pinLease   = time.Minute
	pinRenewal = pinLease / 6
)

// leasedPin is this node's pin for one backup of all shards.
type leasedPin struct {
	expiry *time.Timer
	unpin  func()
}

// pinLogs pins the logs of the shards' backup nodes until unpin is called. It ignores errors, such as from an older
// release that doesn't support pins. An unpinned log may still keep the entries long enough. If it doesn't, the backup
// fails at its last step.
func (b *Runner) pinLogs(ctx context.Context, id string, nodes map[string]string) (unpin func()) {
	send := func(ctx context.Context, op string) {
		_ = inEach(nodes, func(shard string) error {
			_, err := b.call(ctx, shard, nodes[shard], jobRequest{Op: op, Job: id})
			return err
		})
	}
	send(ctx, opPin)
	renewing, stop := context.WithCancel(ctx)
	var wait sync.WaitGroup
	wait.Go(func() {
		for contract.Pause(renewing, pinRenewal) {
			send(renewing, opPin)
		}
	})
	return func() {
		stop()
		wait.Wait()
		send(ctx, opUnpin)
	}
}

// pin pins the log at the applied index, or renews the lease.
func (b *Runner) pin(id string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p, found := b.pins[id]; found {
		p.expiry.Reset(pinLease)
		return
	}
	applied, _ := b.fsm.Applied()
	b.pins[id] = leasedPin{
		expiry: time.AfterFunc(pinLease, func() { b.unpin(id) }),
		unpin:  b.group.LogHold().Pin(applied),
	}
}

func (b *Runner) unpin(id string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p, found := b.pins[id]; found {
		p.expiry.Stop()
		p.unpin()
		delete(b.pins, id)
	}
}
