package doctor

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func find(t *testing.T, checks []Check, name, where string) Check {
	t.Helper()
	for _, c := range checks {
		if c.Name == name && c.Where == where {
			return c
		}
	}
	t.Fatalf("no check %s of %s in %+v", name, where, checks)
	return Check{}
}

func TestNodes(t *testing.T) {
	good := func(id string) wire.NodeStatus {
		return wire.NodeStatus{
			ID:            id,
			Voter:         true,
			Reachable:     true,
			DiskFreeBytes: 100 << 30,
			Storage:       wire.StorageStatus{Stall: "none"},
			State:         wire.StateStatus{Verdict: wire.StateAgreed},
		}
	}
	low := good("n2")
	low.DiskFreeBytes = 100 << 20
	low.Lag = 5000
	low.Storage.Stall = "stop"
	low.State.Verdict = wire.StateDiverged
	dead := wire.NodeStatus{ID: "n3", Voter: true, Errors: []string{"refused"}}
	checks := Nodes(&wire.Status{Leader: "n1", Nodes: []wire.NodeStatus{good("n1"), low, dead}})
	for _, c := range []struct {
		name, where string
		want        Verdict
	}{
		{"leader", "cluster", OK},
		{"reachable", "n1", OK},
		{"disk space", "n1", OK},
		{"storage", "n1", OK},
		{"disk space", "n2", Fail},
		{"lag", "n2", Warn},
		{"storage", "n2", Fail},
		{"state", "n1", OK},
		{"state", "n2", Fail},
		{"reachable", "n3", Fail},
		{"majority", "cluster", Warn},
	} {
		got := find(t, checks, c.name, c.where)
		if got.Verdict != c.want || (got.Advice == "") != (c.want == OK) {
			t.Errorf("%s of %s: got %+v, want %s", c.name, c.where, got, c.want)
		}
	}
	if Worst(checks) != Fail {
		t.Error("the worst verdict is not fail")
	}
	lost := Nodes(&wire.Status{Nodes: []wire.NodeStatus{good("n1"), dead, dead}})
	if got := find(t, lost, "majority", "cluster"); got.Verdict != Fail || !strings.Contains(got.Advice, "snipdb recover") {
		t.Errorf("without a majority: %+v", got)
	}
	joining := wire.NodeStatus{ID: "n2", Reachable: true, AwaitsVote: true}
	alone := Nodes(&wire.Status{Leader: "n1", Nodes: []wire.NodeStatus{good("n1"), joining, joining}})
	if got := find(t, alone, "majority", "cluster"); got.Verdict != Warn ||
		!strings.HasPrefix(got.Found, "1 of 3 voters are up") || !strings.Contains(got.Advice, "snipctl wait") {
		t.Errorf("when two nodes still have to get their vote: %+v", got)
	}
	behind := good("n3")
	behind.Lag, behind.Restoring, behind.Install = 1e6, true, &wire.Install{ReceivedBytes: 3 << 20, Bytes: 10 << 20}
	busy := Nodes(&wire.Status{Leader: "n1", Nodes: []wire.NodeStatus{good("n1"), good("n2"), behind}})
	if got := find(t, busy, "majority", "cluster"); got.Verdict != Warn || !strings.HasPrefix(got.Found, "2 of 3 voters are up") {
		t.Errorf("when a voter gets a snapshot: %+v", got)
	}
	if got := find(t, busy, "lag", "n3"); got.Verdict != Warn || !strings.Contains(got.Found, "3.0MiB of 10.0MiB") {
		t.Errorf("a node that gets a snapshot: %+v", got)
	}
	starting := good("n3")
	starting.Role = "unknown"
	soon := Nodes(&wire.Status{Leader: "n1", Nodes: []wire.NodeStatus{good("n1"), good("n2"), starting}})
	if got := find(t, soon, "majority", "cluster"); got.Verdict != Warn || !strings.HasPrefix(got.Found, "2 of 3 voters are up") {
		t.Errorf("when a voter starts: %+v", got)
	}
	leaderless := Nodes(&wire.Status{Nodes: []wire.NodeStatus{good("n1")}})
	if got := find(t, leaderless, "leader", "cluster"); got.Verdict != Fail {
		t.Errorf("without a leader: %+v", got)
	}
}

// The limit is the node's own --disk-low-bytes.
func TestDiskSpaceLimits(t *testing.T) {
	const gib = 1 << 30
	for _, c := range []struct {
		name                  string
		free, left, threshold uint64
		refusing              []string
		want                  Verdict
		advice                string
	}{
		{"below a high limit", 67 * gib, 66 * gib, 100 * gib, []string{"disk_low"}, Fail, "--disk-low-bytes"},
		{"below it after the next flush", 101 * gib, 99 * gib, 100 * gib, nil, Fail, "Free space"},
		{"slightly above it after a shortage", 110 * gib, 110 * gib, 100 * gib, []string{"disk_low"}, Fail, "1.2 times"},
		{"near a high limit", 150 * gib, 150 * gib, 100 * gib, nil, Warn, "before it refuses"},
		{"well above a low limit", gib / 2, gib / 2, gib / 16, nil, OK, ""},
		{"no space on the other nodes", 500 * gib, 500 * gib, 2 * gib, []string{"disk_low"}, Fail, "too few voters"},
		{"a node without a limit in its status", 67 * gib, 0, 0, nil, OK, ""},
		{"the same with little space", gib / 2, 0, 0, nil, Fail, "Free space"},
	} {
		n := wire.NodeStatus{
			ID:            "n1",
			Reachable:     true,
			DiskFreeBytes: c.free,
			DiskLeftBytes: c.left,
			DiskLowBytes:  c.threshold,
			Refusing:      c.refusing,
		}
		got := find(t, Nodes(&wire.Status{Leader: "n1", Nodes: []wire.NodeStatus{n}}), "disk space", "n1")
		if got.Verdict != c.want || !strings.Contains(got.Advice, c.advice) || (got.Advice == "") != (c.want == OK) {
			t.Errorf("%s: got %+v, want %s with %q", c.name, got, c.want, c.advice)
		}
	}
}

func TestRefusingNodes(t *testing.T) {
	for reason, want := range map[string]Verdict{
		"memory_low":      Fail,
		"apply_lag":       Fail,
		"storage_stalled": Fail,
		"queue_full":      Warn,
		"a new one":       Fail,
	} {
		n := wire.NodeStatus{ID: "n1", Reachable: true, Refusing: []string{reason}}
		got := find(t, Nodes(&wire.Status{Leader: "n1", Nodes: []wire.NodeStatus{n}}), "writes", "n1")
		if got.Verdict != want || !strings.Contains(got.Found, reason) || got.Advice == "" {
			t.Errorf("%s: got %+v, want %s", reason, got, want)
		}
	}
}

func TestIDs(t *testing.T) {
	s := &wire.Status{Shards: []wire.ShardStatus{
		{Name: "default", Nodes: []wire.NodeStatus{{ID: "n1"}, {ID: "n2"}}},
		{Name: "b", Nodes: []wire.NodeStatus{{ID: "n2"}, {ID: "n3"}}},
		{Name: "c", State: wire.ShardDrained, Nodes: []wire.NodeStatus{{ID: "n3"}}},
	}}
	checks := IDs(s)
	if c := find(t, checks, "node id", "n2"); len(checks) != 1 || c.Verdict != Fail ||
		c.Found != "in shards default and b" {
		t.Errorf("%+v", checks)
	}
}

func TestVersions(t *testing.T) {
	node := func(id, version string) wire.NodeStatus {
		return wire.NodeStatus{ID: id, Version: version, Reachable: true}
	}
	for _, c := range []struct {
		nodes []wire.NodeStatus
		want  Verdict
	}{
		{[]wire.NodeStatus{node("n1", "v1"), node("n2", "v1")}, OK},
		{[]wire.NodeStatus{node("n1", "v1"), node("n2", "v2")}, Warn},
		{[]wire.NodeStatus{node("n1", "v2"), node("n2", "v2")}, Warn},
	} {
		if got := Versions(&wire.Status{Nodes: c.nodes}, "v1"); got.Verdict != c.want {
			t.Errorf("%+v: got %+v, want %s", c.nodes, got, c.want)
		}
	}
}

func TestClocks(t *testing.T) {
	one, two := []string{"n1"}, []string{"n1", "n2"}
	now := time.UnixMilli(1_800_000_000_000)
	sample := func(node string, ahead, rtt time.Duration) ClockSample {
		return ClockSample{Node: node, ClockMs: now.Add(rtt/2 + ahead).UnixMilli(), Sent: now, RTT: rtt}
	}
	for _, c := range []struct {
		name    string
		nodes   []string
		samples []ClockSample
		want    Verdict
	}{
		{"in step", two, []ClockSample{sample("n1", 0, 2*time.Millisecond), sample("n2", 20*time.Millisecond, 2*time.Millisecond)}, OK},
		{"two seconds apart", two, []ClockSample{sample("n1", 0, 2*time.Millisecond), sample("n2", 2*time.Second, 2*time.Millisecond)}, Warn},
		{"too far apart for a restore of shards", two, []ClockSample{
			sample("n1", 0, 2*time.Millisecond), sample("n2", 11*time.Second, 2*time.Millisecond),
		}, Fail},
		{"an hour apart", two, []ClockSample{sample("n1", -time.Hour, 2*time.Millisecond), sample("n2", 0, 2*time.Millisecond)}, Fail},
		{"a slow answer is too inaccurate", two, []ClockSample{sample("n1", 0, 2*time.Millisecond), sample("n2", 600*time.Millisecond, 900*time.Millisecond)}, OK},
		{"the fastest answer counts", two, []ClockSample{sample("n1", 0, 2*time.Millisecond), sample("n2", time.Hour, time.Second), sample("n2", 0, 2*time.Millisecond)}, OK},
		{"one of two nodes", two, []ClockSample{sample("n1", 0, 2*time.Millisecond)}, Warn},
		{"one node", one, []ClockSample{sample("n1", 0, 2*time.Millisecond)}, Skip},
	} {
		if got := Clocks(c.nodes, c.samples); got.Verdict != c.want {
			t.Errorf("%s: got %+v, want %s", c.name, got, c.want)
		}
	}
	ahead := Clocks(two,
		[]ClockSample{sample("n1", 0, time.Millisecond), sample("n2", 2*time.Second, time.Millisecond)})
	if !strings.Contains(ahead.Found, "n2 is ahead of n1") {
		t.Errorf("got %q", ahead.Found)
	}
	three := Clocks([]string{"n1", "n2", "n3"},
		[]ClockSample{sample("n1", 0, time.Millisecond), sample("n2", 0, time.Millisecond)})
	if three.Verdict != OK || !strings.Contains(three.Found, "no time from n3") {
		t.Errorf("two of three: %+v", three)
	}
}

func TestDisk(t *testing.T) {
	checks := Disk(t.Context(), t.TempDir())
	if got := checks[0]; got.Name != "fsync" || got.Verdict == Skip || !strings.Contains(got.Found, "p99") {
		t.Errorf("got %+v", got)
	}
	if got := Disk(t.Context(), "/does/not/exist")[0]; got.Verdict != Fail || got.Advice == "" {
		t.Errorf("a missing directory: %+v", got)
	}
}

// Whichever of the log and the state has a disk of its own, the free space of both disks is checked.
func TestDiskChecksTheDisksOfLogAndState(t *testing.T) {
	const otherDisk = "/dev/shm"
	for _, folder := range []string{"log", "state"} {
		dir := t.TempDir()
		if !onDifferentDisks(dir, otherDisk) {
			t.Skip("there is no second file system")
		}
		mounted := filepath.Join(dir, folder)
		if err := os.Symlink(otherDisk, mounted); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // so that no time is spent on measuring fsync
		checks := Disk(ctx, dir)
		find(t, checks, "disk space", dir)
		find(t, checks, "disk space", mounted)
	}
}

func TestMetrics(t *testing.T) {
	expires := float64(time.Now().Add(time.Hour).Unix())
	values := map[string]float64{
		"process_open_fds":              900,
		"process_max_fds":               1000,
		"process_resident_memory_bytes": 8 << 30,
		`snipdb_certificate_expiry_timestamp_seconds{file="node.crt"}`:           expires,
		`snipdb_storage_vector_unheld_bytes{group="default",collection="notes"}`: 3 << 30,
		`snipdb_storage_vector_memory_limit_bytes{group="default"}`:              6 << 30,
	}
	checks := Metrics("n1", values, 1<<30)
	if len(checks) != 4 || checks[0].Verdict != Fail || checks[1].Verdict != Warn || checks[2].Verdict != Fail {
		t.Errorf("got %+v", checks)
	}
	if got := checks[3]; got.Verdict != Warn || got.Found != "3.0GiB of the collection notes are only on disk" ||
		!strings.Contains(got.Advice, "--vector-memory to at least 10240MiB") {
		t.Errorf("got %+v", got)
	}
	values["snipdb_process_memory_limit_bytes"] = 16 << 30
	values["snipdb_process_memory_needed_bytes"] = 7 << 30
	if got := Metrics("n1", values, 1<<30)[3]; !strings.Contains(got.Advice, "limit to 21504MiB") {
		t.Errorf("with a limit that has no room for the advice: %+v", got)
	}
	values["snipdb_process_cache_share_ratio"] = 0.5
	if got := Metrics("n1", values, 1<<30)[3]; !strings.Contains(got.Advice, "raise --memory-limit") {
		t.Errorf("with shrunken caches: %+v", got)
	}
	values[`snipdb_storage_vector_unspilled_bytes{group="default",collection="notes"}`] = 2 << 30
	const onDisk = "the collection notes isn't cached, because its file of 2.0GiB can't be written to the disk"
	if got := Metrics("n1", values, 1<<30)[3:]; len(got) != 1 || got[0].Found != onDisk ||
		strings.Contains(got[0].Advice, "memory") {
		t.Errorf("without room on the disk: %+v", got)
	}
	values = map[string]float64{
		"process_open_fds":              90,
		"process_max_fds":               65536,
		"process_resident_memory_bytes": 1 << 30,
	}
	if checks = Metrics("n1", values, 1<<30); Worst(checks) != OK {
		t.Errorf("got %+v", checks)
	}
}

func TestAMemoryLimitThatIsTooLow(t *testing.T) {
	const limit, needed = "snipdb_process_memory_limit_bytes", "snipdb_process_memory_needed_bytes"
	for _, row := range []struct {
		values map[string]float64
		budget uint64
		advice string // "": no finding
	}{
		{map[string]float64{limit: 512 << 20, needed: 700 << 20}, 256 << 20, "at least 700MiB"},
		{map[string]float64{limit: 512 << 20, needed: 512 << 20}, 256 << 20, ""},
		{map[string]float64{limit: 16 << 30, "process_resident_memory_bytes": 7 << 30}, 1 << 30, ""},
		{map[string]float64{limit: 0, needed: 700 << 20}, 256 << 20, ""},
	} {
		checks := Metrics("n1", row.values, row.budget)
		warned := Worst(checks) == Warn
		if warned != (row.advice != "") || warned && !strings.Contains(checks[0].Advice, row.advice) {
			t.Errorf("%v: %+v", row.values, checks)
		}
	}
}

func TestMachine(t *testing.T) {
	checks := Machine(1 << 60)
	if got := find(t, checks, "memory", "here"); got.Verdict != Fail {
		t.Errorf("an exbibyte of memory: %+v", got)
	}
	if got := find(t, Machine(1<<20), "memory", "here"); got.Verdict == Skip {
		t.Errorf("got %+v", got)
	}
}

func TestWrongEmbeddersFail(t *testing.T) {
	const lacks = "it lacks the embedder local"
	checks := Nodes(&wire.Status{Leader: "n1", Nodes: []wire.NodeStatus{
		{ID: "n1", Reachable: true, Errors: []string{"another error", lacks}, EmbedderErrors: []string{lacks}},
	}})
	c := find(t, checks, "embedders", "n1")
	if c.Verdict != Fail || c.Found != lacks || !strings.Contains(c.Advice, "--model") {
		t.Errorf("got %+v", c)
	}
	if c := find(t, checks, "errors", "n1"); c.Found != "another error" {
		t.Errorf("got %+v, want only the other error", c)
	}
}

func TestAClusterThatHasNotFormedIsNotToBeRecovered(t *testing.T) {
	waiting := wire.NodeStatus{ID: "n1", Reachable: true, Role: "unknown"}
	got := find(t, Nodes(&wire.Status{Nodes: []wire.NodeStatus{waiting}}), "majority", "cluster")
	if got.Verdict != Fail || strings.Contains(got.Advice, "recover") || !strings.Contains(got.Advice, "--join") {
		t.Errorf("got %+v", got)
	}
}

func TestMemoryIsWhatCountsTowardsTheLimit(t *testing.T) {
	values := map[string]float64{
		"process_resident_memory_bytes":    136 << 20,
		"snipdb_process_held_memory_bytes": 90 << 20,
	}
	if got := find(t, Metrics("n1", values, 0), "memory", "n1"); got.Found != "90.0MiB resident without file pages" {
		t.Errorf("got %+v", got)
	}
}

func TestWritesOverARateLimitAreCounted(t *testing.T) {
	values := map[string]float64{`snipdb_httpapi_refused_total{gate="rate",reason="rate_limited"}`: 17}
	if got := find(t, Metrics("n1", values, 0), "rate limits", "n1"); !strings.Contains(got.Found, ": 17;") {
		t.Errorf("%+v", got)
	}
}

func TestLagIsJudgedInSecondsAndASlowDiskIsNamed(t *testing.T) {
	for _, c := range []struct {
		name, check string
		node        wire.NodeStatus
		want        Verdict
	}{
		{"many entries of the last moment", "lag", wire.NodeStatus{Lag: 5000, StalenessSeconds: 1.5}, OK},
		{"few entries for a while", "lag", wire.NodeStatus{Lag: 3, StalenessSeconds: 20}, Warn},
		{"few entries for long", "lag", wire.NodeStatus{Lag: 30, StalenessSeconds: 200}, Fail},
		{"no leader, but nothing is missing", "lag", wire.NodeStatus{StalenessSeconds: 200}, OK},
		{"a network disk", "disk speed", wire.NodeStatus{SyncSeconds: 0.02}, OK},
		{"a throttled disk", "disk speed", wire.NodeStatus{SyncSeconds: 0.5}, Warn},
		{"a hung disk", "disk speed", wire.NodeStatus{SyncSeconds: 30}, Fail},
	} {
		if got := find(t, nodeChecks(c.node), c.check, ""); got.Verdict != c.want {
			t.Errorf("%s: %+v, want %s", c.name, got, c.want)
		}
	}
}

func TestLagOnALowDiskAsksForSpace(t *testing.T) {
	for left, want := range map[uint64]bool{0: true, 119: true, 120: false} {
		n := wire.NodeStatus{Lag: 70, StalenessSeconds: 20, DiskLeftBytes: left << 20, DiskLowBytes: 100 << 20}
		if got := find(t, nodeChecks(n), "lag", ""); strings.Contains(got.Advice, "Free space") != want {
			t.Errorf("with %d MiB left: %+v", left, got)
		}
	}
}

func TestACompactionWithoutRoomIsReported(t *testing.T) {
	status := &wire.Status{Leader: "n1", Nodes: []wire.NodeStatus{{ID: "n1", Reachable: true}}}
	status.Nodes[0].Storage.MissingBytes = 48 << 20
	if got := find(t, Nodes(status), "compaction", "n1"); got.Verdict != Warn || !strings.Contains(got.Advice, "48") {
		t.Errorf("%+v", got)
	}
}
