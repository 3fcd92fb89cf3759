package chaos

import (
	"fmt"
	"sort"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/httpapi/client"
)

// class is a kind of calls that must succeed at a minimum rate. floor is that rate per calm second, a
// fiftieth of what an idle machine reaches.
type class struct {
	name  string
	floor float64
	has   func(o *workload.Op) bool
}

var classes = []class{
	{"writes", 3, func(o *workload.Op) bool { return !o.IsRead() }},
	{client.LevelLinearizable + " reads", 1.5, levelled(client.LevelLinearizable)},
	{client.LevelBounded + " reads", 0.5, levelled(client.LevelBounded)},
	{client.LevelSession + " reads", 0.5, levelled(client.LevelSession)},
	{client.LevelLocal + " reads", 0.5, levelled(client.LevelLocal)},
}

func levelled(level string) func(o *workload.Op) bool {
	return func(o *workload.Op) bool { return o.IsRead() && o.Level == level }
}

const (
	// At most this share of the calls that begin in calm may fail, plus a few:
	// some are still open when the next fault begins.
	maxFailed = 0.25
	fewFailed = 20
	// leastCalm is the calm time that a run needs to be judged.
	leastCalm = 2 * time.Second
)

// Calm is what a class of calls did while no fault held.
type Calm struct {
	Class      string
	OK, Failed int
	Least      int // calls that must succeed
	Most       int // calls that may fail
	Length     time.Duration
}

func (c Calm) String() string {
	return fmt.Sprintf("%s: %d ok (%d are the least), %d failed (%d are the most)",
		c.Class, c.OK, c.Least, c.Failed, c.Most)
}

// CheckCalm checks that calls of each class succeed, and few fail, while all nodes are healthy.
func CheckCalm(ops []*workload.Op, calms []workload.Span) (done []Calm, found workload.Violations) {
	var length time.Duration
	for _, s := range calms {
		length += s.Length()
	}
	in := func(at int64) bool { // they are in order
		i := sort.Search(len(calms), func(i int) bool { return calms[i].To > at })
		return i < len(calms) && at >= calms[i].From
	}
	for _, k := range classes {
		c := Calm{Class: k.name, Length: length, Least: int(k.floor * length.Seconds())}
		begun := 0
		for _, o := range ops {
			if !k.has(o) {
				continue
			}
			if in(o.Return) && (o.Outcome == workload.OK || o.Outcome == workload.Refused) {
				c.OK++
			}
			if in(o.Call) {
				begun++
				// Other operations of a refused batch have no error.
				if o.Outcome == workload.Failed && o.Error != "" {
					c.Failed++
				}
			}
		}
		c.Most = int(maxFailed*float64(begun)) + fewFailed
		done = append(done, c)
		if length >= leastCalm && c.OK < c.Least || c.Failed > c.Most {
			found.Add("progress", "", "in %v of calm: %v", length.Round(time.Millisecond), c)
		}
	}
	return done, found
}

// CheckProved checks that each checker had enough to look at.
func CheckProved(checks []workload.Check, duration time.Duration) (found workload.Violations) {
	for _, c := range checks {
		if least := max(1, int(c.PerSecond*duration.Seconds())); c.Looked < least {
			found.Add("proved", "", "nothing was proved: %s: %d, at least %d are needed in %v",
				c.What, c.Looked, least, duration)
		}
	}
	return found
}
