package query

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Counter is a view that can count with the filter index.
type Counter interface {
	View
	// Count counts the documents that Documents would list, grouped by a metadata field unless groupBy is empty. It
	// returns nil, nil if the filter index can't answer the query.
	Count(ctx context.Context, coll uint32, q snippet.ListQuery, groupBy string) (*snippet.Count, error)
}

// Count counts documents, grouped by field unless field is empty. It normally uses the filter index. If the index can't
// answer, Count lists the documents instead. That listing stops early, with exact set to false, after half of the
// request's remaining time or when there are too many groups.
func Count(ctx context.Context, v Counter, coll *snippet.Collection, q snippet.ListQuery, field string) (
	count *snippet.Count, exact bool, err error,
) {
	// The index may be loaded while the documents are listed, so it is asked again between pages. The pauses keep these
	// attempts to a small share of the time, even if each is dear.
	const pauseFactor = 8
	var askAgain time.Time
	askIndex := func() (*snippet.Count, error) {
		began := time.Now()
		defer func() { askAgain = time.Now().Add(pauseFactor * time.Since(began)) }()
		return v.Count(ctx, coll.ID, q, field)
	}
	count, err = askIndex()
	if err != nil || count != nil {
		return count, true, err
	}
	count = &snippet.Count{Partition: q.Partition}
	list := q
	list.Partition = nil
	list.Order = snippet.ByID
	list.Limit = snippet.MaxPage
	until := HalfTime(ctx)
	rows := budget.RowsOf(ctx)
	used := rows.Used()
	defer rows.Rewind(used)
	for time.Now().Before(until) {
		rows.Rewind(used)
		page, err := Documents(ctx, v, coll, list)
		if err != nil {
			return nil, false, err
		}
		for i := range page.Documents {
			count.Add(&page.Documents[i], field)
			if count.TooManyGroups() {
				return count, false, nil
			}
		}
		if page.NextCursor == "" {
			return count, true, nil
		}
		list.Cursor = page.NextCursor
		if !time.Now().Before(askAgain) {
			if indexed, err := askIndex(); err != nil || indexed != nil {
				return indexed, true, err
			}
		}
	}
	return count, false, nil
}

// MostFrequent is Count for a field with any number of values. It keeps the largest limit groups.
//
// It is a partitioned hash aggregation: if the groups take too much memory, the values are split by their hash, and
// each partition is counted in a pass of its own. A value is in the same partition in all shards, so the result is
// exact, which a merge of each shard's most frequent values would not be. It is inexact if the time that
// is left may not be enough for another pass.
//
// A count by owner usually takes one pass, because each shard can select its largest owners (ListQuery.Largest).
func MostFrequent(
	ctx context.Context, v Counter, coll *snippet.Collection, q snippet.ListQuery, field string, limit int,
) (best *snippet.Count, exact bool, err error) {
	best = &snippet.Count{}
	q.Largest = limit
	part := snippet.Partition{}
	deadline, _ := ctx.Deadline()
	var longestPass time.Duration
	for part.Number < 1<<part.Bits {
		q.Partition = new(part)
		began := time.Now()
		count, exact, err := Count(ctx, v, coll, q, field)
		if err != nil {
			return nil, false, err
		}
		// A pass with the filter index can't stop early, so it must not begin too late.
		longestPass = max(longestPass, time.Since(began))
		late := time.Until(deadline) < 2*longestPass
		if count.TooManyGroups() && !late {
			// The remaining partitions are about as large as this one, so they are all halved.
			part.Bits++
			part.Number *= 2
			continue
		}
		isLast := part.Number+1 == 1<<part.Bits && !count.TooManyGroups()
		documents := max(count.Documents, best.Documents) // a pass that has stopped early has seen only some
		count.Partition = nil                             // so that count accepts the groups of earlier partitions
		count.Merge(0, best.Groups())
		groups := count.Groups()
		best = &snippet.Count{}
		best.Merge(documents, groups[:min(len(groups), limit)])
		if !exact || best.TooLarge() || late && !isLast {
			return best, false, nil
		}
		part.Number++
	}
	return best, true, nil
}
