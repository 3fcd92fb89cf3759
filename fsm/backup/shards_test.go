package backup

import (
	"strings"
	"testing"
	"time"
)

// Two shards and an unrelated cluster back up into one store. The store finds a point in time that both shards reach.
func TestBackupsOfShardsBelongTogether(t *testing.T) {
	s := open(t, "file://"+t.TempDir())
	begin := time.Now().UTC().Truncate(time.Second)
	s.now = func() time.Time { return begin }
	both := []Shard{{"b", "id-b"}, {defaultShard, "id-d"}}
	add := func(shard Shard, taken, until time.Time) {
		t.Helper()
		m := &Manifest{ClusterID: shard.Cluster, Node: "n", Index: 5, Term: 1, Taken: taken, Shard: shard.Name, Shards: both}
		if err := s.Create(t.Context(), t.TempDir(), m, func(_, _ int64) {}); err != nil {
			t.Fatal(err)
		}
		segment := &Segment{First: 6, Records: [][]byte{nil}, Clock: until}
		if _, err := s.AppendLog(t.Context(), shard.Cluster, segment); err != nil {
			t.Fatal(err)
		}
	}
	add(both[0], begin, begin.Add(20*time.Second))
	add(both[1], begin.Add(time.Second), begin.Add(10*time.Second))

	found, err := s.Find(t.Context(), Target{})
	if err != nil || found.Shard != defaultShard || found.Set() != "id-d" {
		t.Fatalf("without a choice: %+v, %v", found, err)
	}
	at, err := s.Together(t.Context(), found.Shards)
	if err != nil || !at.Equal(begin.Add(10*time.Second)) {
		t.Errorf("both reach %v, %v", at, err)
	}
	if err := s.Reaches(t.Context(), both, at); err != nil {
		t.Error(err)
	}
	err = s.Reaches(t.Context(), both, at.Add(time.Second))
	if err == nil || !strings.Contains(err.Error(), "shard default: ") || strings.Contains(err.Error(), "shard b: ") {
		t.Errorf("a second later: %v", err)
	}

	createFor(t, s, "other", 7, files{"x": "y"})
	_, err = s.Find(t.Context(), Target{})
	if err == nil || !strings.Contains(err.Error(), ", shard b of cluster id-d") ||
		!strings.Contains(err.Error(), "--cluster other") {
		t.Errorf("with another cluster: %v", err)
	}
}
