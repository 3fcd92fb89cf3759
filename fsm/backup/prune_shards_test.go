package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// memoryBucket lets a test simulate weeks of backups without a sync for each object.
type memoryBucket map[string]string

func (m memoryBucket) list(_ context.Context, prefix string) (all []object, _ error) {
	for key, content := range m {
		if strings.HasPrefix(key, prefix) {
			all = append(all, object{key: key, size: int64(len(content))})
		}
	}
	return all, nil
}

func (m memoryBucket) open(_ context.Context, key string, _ int64) (io.ReadCloser, error) {
	content, ok := m[key]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(strings.NewReader(content)), nil
}

func (m memoryBucket) put(_ context.Context, key string, from source) error {
	content, err := io.ReadAll(from())
	m[key] = string(content)
	return err
}

func (m memoryBucket) remove(_ context.Context, key string) error        { delete(m, key); return nil }
func (m memoryBucket) uploads(context.Context, string) ([]upload, error) { return nil, nil }
func (m memoryBucket) abort(context.Context, upload) error               { return nil }

// simulation is a cluster of the shards "default" and "b" that backs up into a store, on a simulated clock.
type simulation struct {
	*Store
	t      *testing.T
	bucket memoryBucket
	empty  string // a checkpoint without files
	clock  time.Time
	shards []Shard
	// index is the last log entry of each cluster id, and archived the last one in the store.
	index, archived map[string]uint64
}

func simulate(t *testing.T) *simulation {
	c := &simulation{
		Store: open(t, "file://"+t.TempDir()), t: t, bucket: memoryBucket{}, empty: t.TempDir(),
		clock:  time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC),
		shards: []Shard{{defaultShard, "d"}, {"b", "b"}},
		index:  map[string]uint64{}, archived: map[string]uint64{},
	}
	c.Store.bucket, c.now = c.bucket, func() time.Time { return c.clock }
	return c
}

// pass lets time pass, in which each shard writes to its log.
func (c *simulation) pass(d time.Duration) {
	c.clock = c.clock.Add(d)
	for _, shard := range c.shards {
		c.index[shard.Cluster] += 2
	}
}

func (c *simulation) backUp(shard Shard) {
	c.t.Helper()
	c.pass(time.Second)
	m := &Manifest{
		ClusterID: shard.Cluster, Index: c.index[shard.Cluster], Taken: c.clock, Shard: shard.Name,
		Shards: slices.Clone(c.shards),
	}
	if err := c.Create(c.t.Context(), c.empty, m, func(_, _ int64) {}); err != nil {
		c.t.Fatal(err)
	}
}

// archive archives the logs of all shards after some time.
func (c *simulation) archive(after time.Duration) {
	c.t.Helper()
	c.pass(after)
	for _, shard := range c.shards {
		id := shard.Cluster
		segment := &Segment{First: c.archived[id] + 1, Records: make([][]byte, c.index[id]-c.archived[id]), Clock: c.clock}
		if _, err := c.AppendLog(c.t.Context(), id, segment); err != nil {
			c.t.Fatal(err)
		}
		c.archived[id] = c.index[id]
	}
}

// backUpOnRequest backs up shards without a schedule: the log is archived only from their backups on.
func (c *simulation) backUpOnRequest(shards ...Shard) {
	for _, shard := range shards {
		c.backUp(shard)
		c.archived[shard.Cluster] = c.index[shard.Cluster]
	}
	if len(shards) == len(c.shards) {
		c.archive(time.Second)
	}
	c.pass(time.Hour)
}

// whole checks that the store is intact and that every backup restores with all shards. It returns the number of
// backups of each cluster id.
func (c *simulation) whole() map[string]int {
	c.t.Helper()
	all, err := c.List(c.t.Context())
	if err = errors.Join(err, c.Verify(c.t.Context(), func(int64) {})); err != nil {
		c.t.Fatal(err)
	}
	counts := map[string]int{}
	for _, b := range all {
		counts[b.ClusterID]++
		if b.Incomplete != nil {
			c.t.Fatal(b.IncompleteError())
		}
		_, err := c.Find(c.t.Context(), Target{Cluster: b.ClusterID, ID: b.ID, Time: b.RestorePoint})
		if b.Shard == defaultShard {
			err = errors.Join(err, c.Reaches(c.t.Context(), b.Shards, b.RestorePoint))
		}
		if err != nil {
			c.t.Fatalf("backup %s of shard %s: %v", b.ID, b.Shard, err)
		}
	}
	return counts
}

func (c *simulation) want(counts map[string]int) {
	c.t.Helper()
	if got := c.whole(); !maps.Equal(got, counts) {
		c.t.Errorf("the store has these numbers of backups: %v, want %v", got, counts)
	}
}

// Daily and weekly backups stay restorable with all shards, whether the shards were backed up together or each on its
// own schedule. So does every point in time since the oldest hourly backup, and little other log stays.
func TestPruningKeepsWholeSets(t *testing.T) {
	for _, apart := range []time.Duration{0, 2 * time.Hour} {
		c := simulate(t)
		keep := Keep{Hourly: 3, Daily: 3, Weekly: 2}
		for range 9 * 4 {
			c.backUp(c.shards[0])
			if apart > 0 {
				c.archive(apart)
			}
			c.backUp(c.shards[1])
			c.archive(time.Second)
			prune(t, c.Store, "d", keep)
			c.archive(time.Hour)
			c.archive(5*time.Hour - apart)
		}
		// The 3 hourly backups, the first of each of 3 days, and that of the first week. The second week begins on one
		// of those days.
		if got := c.whole(); got["d"] != 7 || got["b"] < 7 || got["b"] > 8 {
			t.Errorf("%v apart: the store has %v", apart, got)
		}
		for back := time.Duration(0); back < 15*time.Hour; back += 50 * time.Minute {
			if err := c.Reaches(t.Context(), c.shards, c.clock.Add(-back)); err != nil {
				t.Errorf("%v apart: %v", apart, err)
			}
		}
		if log, _ := c.Log(t.Context(), "b"); len(log) > 24 {
			t.Errorf("%v apart: %d parts of the log stay", apart, len(log))
		}
		// Damage is still noticed, in the old restore points and in the continuous log.
		log, _ := c.Log(t.Context(), "b")
		delete(c.bucket, log[0].key)
		if all, _ := c.List(t.Context()); !slices.ContainsFunc(all, func(b Backup) bool { return b.Incomplete != nil }) {
			t.Errorf("%v apart: no backup needs %s", apart, log[0].key)
		}
		delete(c.bucket, log[len(log)-2].key)
		if err := c.Verify(t.Context(), func(int64) {}); !errors.Is(err, ErrDamaged) {
			t.Errorf("%v apart: without a part of the log: %v", apart, err)
		}
	}
}

func TestAManualBackupKeepsItsRestorePoint(t *testing.T) {
	c := simulate(t)
	for _, pause := range []time.Duration{time.Second, time.Hour, time.Hour, time.Hour} {
		c.backUpOnRequest(c.shards...) // an hour passes
		prune(t, c.Store, "d", Keep{Weekly: 4, Every: 2 * time.Hour})
		c.archive(pause)
	}
	c.want(map[string]int{"d": 3, "b": 3}) // the first of the week, the manual one after it, and the newest
}

// Backups of a single shard don't count towards those to keep, and go once there is a newer backup of all shards.
func TestIncompleteBackupsDisplaceNoCompleteOnes(t *testing.T) {
	c := simulate(t)
	for range 3 {
		c.backUpOnRequest(c.shards...)
	}
	c.want(map[string]int{"d": 3, "b": 3})
	c.backUpOnRequest(c.shards[0])
	c.backUpOnRequest(c.shards[0])
	prune(t, c.Store, "d", Keep{Last: 2})
	all, _ := c.List(t.Context())
	incomplete := slices.DeleteFunc(slices.Clone(all), func(b Backup) bool { return b.Incomplete == nil })
	if len(all) != 6 || len(incomplete) != 2 || !strings.Contains(incomplete[0].Incomplete.Error(), "shard b") {
		t.Fatalf("%d backups stay, of which these are incomplete: %+v", len(all), incomplete)
	}
	at, err := c.Together(t.Context(), c.shards)
	if err = errors.Join(err, c.Reaches(t.Context(), c.shards, at)); err != nil {
		t.Errorf("the latest point in time of all shards: %v", err)
	}
	c.backUpOnRequest(c.shards...)
	prune(t, c.Store, "d", Keep{Last: 2})
	c.want(map[string]int{"d": 2, "b": 2})
}

// A recovered shard has a new id. The backups under its old id stay for as long as a default shard needs them.
func TestPruningAfterARecovery(t *testing.T) {
	c := simulate(t)
	c.backUpOnRequest(c.shards...)
	c.shards[1].Cluster = "b2"
	c.backUpOnRequest(c.shards...)
	prune(t, c.Store, "b", Keep{None: true})
	prune(t, c.Store, "d", Keep{Last: 2})
	c.want(map[string]int{"d": 2, "b": 1, "b2": 1})
	prune(t, c.Store, "d", Keep{Last: 1})
	c.want(map[string]int{"d": 1, "b2": 1})

	c.shards[0].Cluster = "d2"
	c.backUpOnRequest(c.shards...)
	c.backUpOnRequest(c.shards...)
	prune(t, c.Store, "d2", Keep{Last: 1})
	c.want(map[string]int{"d": 1, "d2": 1, "b2": 2})
	prune(t, c.Store, "d", Keep{None: true, Running: []string{"d2", "b2"}})
	c.want(map[string]int{"d2": 1, "b2": 1})
	prune(t, c.Store, "d2", Keep{None: true})
	c.want(map[string]int{})
	for key := range c.bucket {
		if !strings.HasPrefix(key, manifestPrefix) { // those go a day later
			t.Errorf("%s is left", key)
		}
	}
}
