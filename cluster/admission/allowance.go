package admission

import (
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
)

// Back pressure should fall on those who cause it. So the small writes that the storage's pressure would refuse pass
// within an allowance, which counts the bytes that they store. A stopped storage admits none of them.

const (
	// allowanceBytes is what such writes may store in one collection in each allowanceWindow. That is a few hundred
	// turns of a chat, and little even for a slow disk.
	allowanceBytes  = 512 << 10
	allowanceWindow = time.Second
	// shardBytes is the same for all collections together. One of them alone meets its threshold at allowanceBytes.
	shardBytes       = allowanceBytes + allowanceBytes/collectionFactor
	collectionFactor = 4
	// longestStop is how long after the storage has stopped small writes wait for it to resume. Most stops last for one
	// flush. A longer one is a fault, in which clients are better off with a prompt refusal.
	longestStop = 10 * time.Second
	// maxWaiters bounds the small writes that wait for a stop to end. Each holds a permit of its node's API, which the
	// writes to other shards need too, so this is half of the fewest permits that the API's adaptive limit leaves.
	maxWaiters = 128
)

// allowance is a fixed-window rate limit that is shared by dynamic thresholds (Choudhury and Hahne) on two levels. A
// collection may use collectionFactor times what remains free in the shard, and a client only as much as remains for
// its collection. So greedy collections leave a share for the others, and so do the greedy clients in a collection.
type allowance struct {
	began  time.Time
	used   int64
	usedIn map[string]int64 // by collection
	usedBy map[collectionClient]int64
}

// collectionClient is a client within one collection. The customers of an application may each have a collection, but
// share a token, or have users with the same id.
type collectionClient struct {
	collection string
	client     fair.Owner
}

// covers reports whether a client may store that many more bytes in this window.
func (a *allowance) covers(client fair.Owner, collection string, bytes int64) bool {
	// This is how much the collection can still store until it meets its threshold, which falls as it does so.
	room := (collectionFactor*(shardBytes-a.used) - a.usedIn[collection]) / (collectionFactor + 1)
	return a.usedBy[collectionClient{collection, client}]+bytes <= room-bytes
}

func (a *allowance) spend(client fair.Owner, collection string, bytes int64) {
	a.makeMaps()
	a.used += bytes
	a.usedIn[collection] += bytes
	a.usedBy[collectionClient{collection, client}] += bytes
}

// exhaust leaves a client nothing in a collection for the rest of this window, at no cost to the others.
func (a *allowance) exhaust(client fair.Owner, collection string) {
	a.makeMaps()
	a.usedBy[collectionClient{collection, client}] = shardBytes
}

func (a *allowance) makeMaps() {
	if a.usedBy == nil {
		a.usedIn = map[string]int64{}
		a.usedBy = map[collectionClient]int64{}
	}
}

// renew begins a new window if the current one is over.
func (a *allowance) renew(now time.Time) {
	if now.Sub(a.began) >= allowanceWindow {
		*a = allowance{began: now}
	}
}

// CheckSmall is CheckFor for a small write. It ignores the storage's pressure, because only the body says whose
// allowance the write uses, and a small body is cheap to read.
func (g *Gate) CheckSmall(o fair.Owner, size int64, deletes bool) error {
	g.noteWrite()
	gap := g.group.ApplyGap()
	g.mu.Lock()
	defer g.mu.Unlock()
	reason, detail := g.objection(g.owners[o], size, deletes, gap, 1)
	if reason == contract.StorageStalled {
		return nil
	}
	return g.refuse(reason, detail)
}

// AcquireSmall is AcquireFor for a small write of a client, who differs from o if another node has forwarded the write.
// If onAllowance is true, the write has passed the storage's pressure, and must not be proposed unless SpendAllowance
// succeeds.
func (g *Gate) AcquireSmall(
	o, client fair.Owner, collection string, size int64, deletes bool,
) (onAllowance bool, err error) {
	g.noteWrite()
	gap := g.group.ApplyGap()
	g.mu.Lock()
	defer g.mu.Unlock()
	reason, detail := g.objection(g.owners[o], size, deletes, gap, g.random())
	// The pressure is the last of the Reasons, so no other one objects.
	onAllowance = reason == contract.StorageStalled && !g.stopped && g.allowance.covers(client, collection, size)
	if reason != "" && !onAllowance {
		return false, g.refuse(reason, detail)
	}
	g.take(o, size)
	return onAllowance, nil
}

// SpendAllowance charges the bytes that a write will store to its client, or returns *contract.OverloadError. It is a
// step of its own because a short command may rewrite a large document, which only the command's cost reveals. It
// ignores a stop: like any admitted write, this one goes on, because a refusal would hit the quiet clients.
func (g *Gate) SpendAllowance(client fair.Owner, collection string, bytes int64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.allowance.covers(client, collection, bytes) {
		// Learning the cost has read the document on the one goroutine that proposes. Retries must not repeat that.
		g.allowance.exhaust(client, collection)
		return g.refuse(contract.StorageStalled, g.pressureDetail)
	}
	g.allowance.spend(client, collection, bytes)
	return nil
}

// InShortStop reports whether the storage has stopped, and so recently that a small write should wait for it.
func (g *Gate) InShortStop() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.inShortStop()
}

func (g *Gate) inShortStop() bool { return g.stopped && time.Since(g.stoppedAt) < longestStop }

// waiter is a small write that waits for a stop to end. It may wait at another node, which doesn't report when it gives
// up, so it counts until its deadline.
type waiter struct {
	client   fair.Owner
	deadline time.Time
}

// AddWaiter reports whether a small write should wait because the storage is in a short stop, and counts it if so. As
// with the allowance, a client gets only as many places as remain free.
func (g *Gate) AddWaiter(client fair.Owner, deadline time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.inShortStop() {
		return false
	}
	now := time.Now()
	g.waiters = slices.DeleteFunc(g.waiters, func(w waiter) bool { return w.deadline.Before(now) })
	own := 0
	for _, w := range g.waiters {
		if w.client == client {
			own++
		}
	}
	if own >= maxWaiters-len(g.waiters) {
		return false
	}
	g.waiters = append(g.waiters, waiter{client, deadline})
	return true
}

// noteStop records whether the storage has stopped. The caller holds mu.
func (g *Gate) noteStop(stopped bool, now time.Time) {
	if stopped && !g.stopped {
		g.stoppedAt = now
		g.waiters = nil
	}
	g.stopped = stopped
}
