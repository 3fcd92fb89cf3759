package backups

import (
	"testing"
	"time"

	"github.com/snipdb/snipdb/fsm/backup"
)

// The entries 13 to 19 are lost. The backup at 30 is to repair that, while the backlog from 20 on is being archived.
func TestAShardsGapLastsUntilTheArchiveReachesTheNewBackup(t *testing.T) {
	const cluster = "c1"
	for _, c := range []struct {
		what     string
		shard    string
		archived int // entries of the backlog
		missing  uint64
	}{
		{"a single shard needs no log", "", 5, 0},
		{"nothing of the backlog is archived", "b", 0, 7},
		{"a part of it", "b", 5, 7},
		{"all of it", "b", 11, 0},
	} {
		url := "file://" + t.TempDir()
		store, err := backup.Open(t.Context(), url, 0, time.Now)
		if err != nil {
			t.Fatal(err)
		}
		for _, index := range []uint64{10, 30} {
			m := backup.Manifest{ClusterID: cluster, Index: index, Taken: time.Unix(int64(index), 0), Shard: c.shard}
			if err := store.Create(t.Context(), t.TempDir(), &m, func(_, _ int64) {}); err != nil {
				t.Fatal(err)
			}
		}
		segments := []*backup.Segment{{First: 11, Records: make([][]byte, 2)}}
		if c.archived > 0 {
			segments = append(segments, &backup.Segment{First: 20, Skipped: 7, Records: make([][]byte, c.archived)})
		}
		for _, segment := range segments {
			segment.Clock = time.Unix(12, 0)
			if _, err := store.AppendLog(t.Context(), cluster, segment); err != nil {
				t.Fatal(err)
			}
		}
		archive, err := readArchive(t.Context(), url, cluster)
		if err != nil {
			t.Fatal(err)
		}
		newest := archive.backups[0].Index
		_, usable := withLog(archive.newestUsable(t.Context()), archive.log)
		if got := usable.continuedFrom(20).missing(); newest != 30 || got != c.missing {
			t.Errorf("%s: after the backup at %d, %d entries are missing, want %d", c.what, newest, got, c.missing)
		}
	}
}
