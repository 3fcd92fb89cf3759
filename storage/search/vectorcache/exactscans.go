package vectorcache

import (
	"math"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// scanWindow is the time constant of scanLoad.
const scanWindow = time.Minute

// scanLoad is an exponentially weighted moving average of how many exact scans of a set run at a time. It counts only
// the scans that the approximate index could replace, so that snipctl doctor knows when to advise that index.
type scanLoad struct {
	load float64
	at   time.Time
}

func (l scanLoad) asOf(now time.Time) float64 {
	return l.load * math.Exp(-now.Sub(l.at).Seconds()/scanWindow.Seconds())
}

// NoteExactScan records the time that an exact scan has taken, whose Snapshot was Indexable.
func (c *Cache) NoteExactScan(coll *snippet.Collection, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if set := c.sets[setKey{coll: coll.VectorSpace(), all: true}]; set != nil {
		now := c.now()
		set.exactScans = scanLoad{set.exactScans.asOf(now) + took.Seconds()/scanWindow.Seconds(), now}
	}
}

// ExactScanLoads returns, by collection name, the recent share of the time that the scans of NoteExactScan have taken.
// Concurrent scans may add up to more than 1. It leaves out the collections that allow approximate searches by now.
func (c *Cache) ExactScanLoads(colls []snippet.Collection) map[string]float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	loads := map[string]float64{}
	for i := range colls {
		set := c.sets[setKey{coll: colls[i].VectorSpace(), all: true}]
		if set != nil && set.exactScans.load > 0 && !colls[i].Approximate {
			loads[colls[i].Name] = set.exactScans.asOf(c.now())
		}
	}
	return loads
}
