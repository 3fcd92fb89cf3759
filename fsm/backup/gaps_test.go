package backup

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func checkGaps(t *testing.T, s *Store) ([]string, error) {
	t.Helper()
	all, err := s.List(t.Context())
	if err := errors.Join(err, s.Verify(t.Context(), func(int64) {})); err != nil {
		t.Fatal(err)
	}
	return s.CheckGaps(t.Context(), all)
}

// skipEntries archives one entry after a gap of ten.
func skipEntries(t *testing.T, s *Store, cluster string, after uint64) {
	t.Helper()
	segment := &Segment{First: after + 11, Records: [][]byte{nil}, Clock: s.now(), Skipped: 10}
	if _, err := s.AppendLog(t.Context(), cluster, segment); err != nil {
		t.Fatal(err)
	}
}

func TestAGapIsAnErrorUntilABackupRepairsIt(t *testing.T) {
	s := open(t, "file://"+t.TempDir())
	appendLog(t, s, 5, 20, s.now())
	skipEntries(t, s, "c", 20)
	for _, index := range []uint64{10, 29} {
		create(t, s, index, nil)
		if _, err := checkGaps(t, s); err == nil || !strings.Contains(err.Error(), "21 to 30") {
			t.Errorf("with a backup of index %d: %v", index, err)
		}
	}
	create(t, s, 30, nil)
	repaired, err := checkGaps(t, s)
	if err != nil || len(repaired) != 1 || !strings.Contains(repaired[0], "21 to 30") {
		t.Errorf("after the repair: %q, %v", repaired, err)
	}
}

func TestAFailedBackupLeavesTheLastGoodOneUsable(t *testing.T) {
	for name, fail := range map[string]func(c *simulation){
		"only the default shard was backed up": func(c *simulation) { c.backUp(c.shards[0]) },
		"only the other shard was backed up":   func(c *simulation) { c.backUp(c.shards[1]) },
		"the logs were trimmed meanwhile": func(c *simulation) {
			for _, shard := range c.shards {
				c.backUp(shard)
				skipEntries(t, c.Store, shard.Cluster, c.index[shard.Cluster])
			}
		},
	} {
		c := simulate(t)
		c.backUpOnRequest(c.shards...)
		want := c.clock.Add(-time.Hour)
		fail(c)
		if found, err := c.LastComplete(t.Context(), ""); err != nil || found.Taken.After(want) {
			t.Errorf("%s: found %+v, %v", name, found, err)
		}
		if at, err := c.Together(t.Context(), c.shards); err != nil || !at.Equal(want) {
			t.Errorf("%s: the shards reach %v, %v", name, at, err)
		}
		if repaired, err := checkGaps(t, c.Store); err != nil || len(repaired) > 0 {
			t.Errorf("%s: %q, %v", name, repaired, err)
		}
	}
}

// countedLists counts the listings of a bucket by their prefix.
type countedLists struct {
	bucket
	count map[string]int
}

func (c countedLists) list(ctx context.Context, prefix string) ([]object, error) {
	c.count[prefix]++
	return c.bucket.list(ctx, prefix)
}

// A shard's log has thousands of objects for each day, so aligning the shards must not list that log again for each
// other shard.
func TestTheCostOfAligningShardsIsLinear(t *testing.T) {
	listings := func(more ...Shard) int {
		c := simulate(t)
		c.shards = append(c.shards, more...)
		c.backUpOnRequest(c.shards...)
		counted := countedLists{c.bucket, map[string]int{}}
		c.Store.bucket = counted
		if _, err := c.Together(t.Context(), c.shards); err != nil {
			t.Fatal(err)
		}
		return counted.count[logPrefix+"b/"]
	}
	if two, four := listings(), listings(Shard{"e", "e"}, Shard{"f", "f"}); two == 0 || four != two {
		t.Errorf("a log is listed %d times with two shards, and %d times with four", two, four)
	}
}

// A restore of all shards doesn't accept --to-index.
func TestTheAdviceForAGapInAShardNamesATime(t *testing.T) {
	c := simulate(t)
	c.backUpOnRequest(c.shards...)
	skipEntries(t, c.Store, "b", c.archived["b"])
	_, err := c.Together(t.Context(), c.shards)
	if err == nil || !strings.Contains(err.Error(), "--to-time 2026-01-05T00:00:03Z") {
		t.Error(err)
	}
}
