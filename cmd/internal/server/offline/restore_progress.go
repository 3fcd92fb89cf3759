package offline

import (
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// progressEvery is the shortest time between two lines about the same step.
const progressEvery = 5 * time.Second

// progress shows how far a restore has got. It prints whole lines, because restores often run as jobs with a log.
type progress struct {
	to      io.Writer
	printed time.Time
}

// step announces the next step.
func (p *progress) step(what string) {
	fmt.Fprintln(p.to, what)
	p.printed = time.Now()
}

// count prints how much of the step is done. It prints at most once per progressEvery, and always when the step is
// complete.
func (p *progress) count(done, total int64, unit string) {
	if done != total && time.Since(p.printed) < progressEvery {
		return
	}
	fmt.Fprintf(p.to, "  %d of %d %s (%d%%)\n", done, total, unit, 100*done/max(total, 1))
	p.printed = time.Now()
}

// countedLog shows the progress of a replay, which reads the entries in order.
type countedLog struct {
	raft.LogStore
	shown       *progress
	after, last uint64 // the replay covers the indexes from after+1 to last
}

// GetLog reads an entry, and counts it as done.
func (l *countedLog) GetLog(index uint64, entry *raft.Log) error {
	l.shown.count(int64(index-l.after), int64(l.last-l.after), "entries")
	return l.LogStore.GetLog(index, entry)
}
