package activity

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

// maxOwners bounds the owners that one log line names, so that even with the longest names the line stays below
// journald's limit of 48 KiB.
const maxOwners = 64

// Request collects what is recorded about one request.
type Request struct {
	// Recorder is nil for a request that is not recorded. Whoever sets Recorder must also set the fields from ID to
	// Start.
	Recorder *Recorder
	// Token is the token's id, or "".
	ID, Token, Collection string
	Method, Route         string
	Start                 time.Time
	// Waits measures the time in this node's queues.
	Waits fair.Waits

	mu sync.Mutex // guards all below, because the lines of an import are concurrent
	// owner is the name of the owner or owners that the request is for, or "".
	owner string
	// line sums the changes that are logged when the request ends; nil: there are none.
	line *changeLine
}

// For records whose documents the request is about. Once a call has named an owner, later calls have no effect.
func (r *Request) For(owners ...snippet.Owner) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.owner != "" || len(owners) == 0 {
		return
	}
	r.owner = nameOf(owners[0])
	const shown = 4 // keeps the keys of the tables short
	for _, o := range owners[1:min(len(owners), shown)] {
		r.owner += "," + nameOf(o)
	}
	if len(owners) > shown {
		r.owner += ",..."
	}
}

// nameOf returns an owner as `snipctl --owner` takes it, or "" for the zero owner.
func nameOf(o snippet.Owner) string {
	if len(o.Type) > snippet.MaxOwnerBytes || len(o.ID) > snippet.MaxOwnerBytes {
		return "" // the request is about to be refused
	}
	return string(fair.DocumentOwner(o.Type, o.ID))
}

// Counts are numbers of documents.
type Counts struct {
	// Applied counts the documents that this request changed. Replayed counts the documents that an earlier request
	// with the same idempotency key changed; that request may not have been logged. Unknown counts the documents of
	// commands whose outcome is unknown.
	Applied, Replayed, Unknown int
}

func (c *Counts) add(other Counts) {
	c.Applied += other.Applied
	c.Replayed += other.Replayed
	c.Unknown += other.Unknown
}

func (c Counts) attributes() []any {
	out := []any{"count", c.Applied}
	if c.Replayed > 0 {
		out = append(out, "replayed", c.Replayed)
	}
	if c.Unknown > 0 {
		out = append(out, "unknown", c.Unknown)
	}
	return out
}

// Change is what one command has done to a collection, or to the documents of one owner.
type Change struct {
	Action string
	// Owner is zero for a whole collection, and for documents whose owner is absent or not known.
	Owner snippet.Owner
	Counts
	// Index is the Raft index of the command, or 0 if it is unknown.
	Index uint64
}

// changeLine is the sum of a request's changes.
type changeLine struct {
	Counts
	actions, owners map[string]bool
	moreOwners      bool
	index           uint64 // the Raft index of the first change
}

// Changed adds a change to the request's line in the log.
func (r *Request) Changed(c Change) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.line == nil {
		r.line = &changeLine{actions: map[string]bool{}, owners: map[string]bool{}}
	}
	l := r.line
	l.add(c.Counts)
	l.actions[c.Action] = true
	l.index = cmp.Or(l.index, c.Index)
	switch name := nameOf(c.Owner); {
	case name == "" || l.owners[name]:
	case len(l.owners) < maxOwners:
		l.owners[name] = true
	default:
		l.moreOwners = true
	}
}

// End records a finished request. took is its total time, queued and running. index is the Raft index in its response.
func (r *Request) End(status int, took time.Duration, index uint64) {
	if r.Recorder == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	o := &r.Recorder.opts
	slow := o.Slow >= 0 && took > o.Slow
	queued := min(r.Waits.Total(), took)
	who := source{owner: r.owner, collection: r.Collection}
	if r.owner == "" {
		who.token = r.Token
	}
	r.Recorder.busy.add(who, r.Start.Add(took), queued, took-queued, slow)

	describe := func(owner string) []any {
		return []any{
			"request_id", r.ID, "who", r.Token, "owner", owner, "collection", r.Collection,
			"method", r.Method, "route", r.Route, "status", status, "began", timeText(r.Start),
			"queued_ms", queued.Milliseconds(), "running_ms", (took - queued).Milliseconds(),
		}
	}
	switch l := r.line; {
	case l != nil:
		owners := joined(l.owners)
		if l.moreOwners {
			owners += ",..."
		}
		change := []any{"action", joined(l.actions), "index", l.index}
		o.Audit.Info("change", slices.Concat(describe(cmp.Or(owners, r.owner)), change, l.attributes())...)
	case slow && r.Recorder.admitSlow(who):
		o.Log.Info("slow request", append(describe(r.owner), "index", index)...)
	}
}

func joined(set map[string]bool) string { return strings.Join(slices.Sorted(maps.Keys(set)), ",") }
