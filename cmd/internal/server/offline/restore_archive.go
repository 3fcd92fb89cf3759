package offline

import (
	"context"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/fsm/backup"
)

// parallelSegments is how many segments of the log are fetched at once. Most are tiny, so latency sets the pace.
const parallelSegments = 4

// readSegments yields the segments of an archived log in order.
func readSegments(
	ctx context.Context, store *backup.Store, log []backup.Part, shown *progress,
) iter.Seq2[*backup.Segment, error] {
	return func(yield func(*backup.Segment, error) bool) {
		var done int64
		for parts := range slices.Chunk(log, parallelSegments) {
			var segments [parallelSegments]*backup.Segment
			var errs [parallelSegments]error
			var wait sync.WaitGroup
			for i, part := range parts {
				wait.Go(func() { segments[i], errs[i] = store.ReadSegment(ctx, part) })
			}
			wait.Wait()
			for i := range parts {
				if !yield(segments[i], errs[i]) {
					return
				}
			}
			done += int64(len(parts))
			shown.count(done, int64(len(log)), "segments")
		}
	}
}

// archiveEnd is the newest entry that a store has of a cluster, whether or not it can be restored.
type archiveEnd struct {
	index uint64
	at    time.Time
}

// archiveEnds returns the archiveEnd of the restored shard and of each other shard, keyed by the shards' cluster ids.
// others maps the other shards' names to their cluster ids.
func archiveEnds(
	ctx context.Context, store *backup.Store, restored string, others map[string]string,
) (map[string]archiveEnd, error) {
	ends := map[string]archiveEnd{restored: {}}
	for _, cluster := range others {
		ends[cluster] = archiveEnd{}
	}
	for cluster := range ends {
		backups, err := store.Names(ctx, cluster)
		if err != nil {
			return nil, err
		}
		if len(backups) > 0 {
			ends[cluster] = archiveEnd{backups[0].Index, backups[0].Taken}
		}
		log, err := store.Log(ctx, cluster)
		if err != nil {
			return nil, err
		}
		for _, part := range log {
			if part.Last > ends[cluster].index {
				ends[cluster] = archiveEnd{part.Last, part.Clock}
			}
		}
	}
	return ends, nil
}

// printLeftOut tells the operator about data in the store that is newer than the restored state, which ends at the log
// index last. others maps the name of each other shard that must be restored to the same point in time to its cluster
// id.
func (f *restoreFlags) printLeftOut(
	warnings io.Writer, ends map[string]archiveEnd, cluster string, last uint64, others map[string]string,
) {
	// Unlike a restore, an export of an earlier state loses no writes, so don't warn. Just say where the store ends, in
	// case the user wants a more recent export.
	if f.forExport && ends[cluster].index > last {
		fmt.Fprintf(warnings, "the export is of an earlier state; the store continues up to %s\n",
			ends[cluster].at.UTC().Format(time.RFC3339))
		return
	}
	if end := ends[cluster]; end.index > last {
		fmt.Fprintf(warnings, "warning: this is not the newest state in the store. Any writes in the later "+
			"entries %d to %d, up to %s, are not restored\n", last+1, end.index, end.at.UTC().Format(time.RFC3339Nano))
	} else {
		fmt.Fprintf(warnings, "the store ends here, at %s\n", end.at.UTC().Format(time.RFC3339))
	}
	for name, id := range others {
		if later := ends[id].at.Sub(f.target.Time); later > 0 && !f.forExport {
			fmt.Fprintf(warnings, "warning: the store has data of shard %s that is %v newer than the restored "+
				"point in time. Any writes in it will not be restored\n", name, later)
		}
	}
}
