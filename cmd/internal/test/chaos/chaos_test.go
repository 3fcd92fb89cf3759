package chaos

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
)

// environment has the settings of a run; `make` lists them.
var environment = struct{ seed, duration, faults, soak, shards, workflows string }{
	seed:      os.Getenv("SNIPDB_CHAOS_SEED"),
	duration:  os.Getenv("SNIPDB_CHAOS_DURATION"),
	faults:    os.Getenv("SNIPDB_CHAOS_FAULTS"),
	soak:      os.Getenv("SNIPDB_CHAOS_SOAK"),
	shards:    os.Getenv("SNIPDB_CHAOS_SHARDS"),
	workflows: os.Getenv("SNIPDB_CHAOS_WORKFLOWS"),
}

func TestMain(m *testing.M) { os.Exit(proctest.MainOfLongTests(m, 2)) }

const shortRun, soakRun = 25 * time.Second, 30 * time.Minute

// defaultSeed is fixed, so that a failure in CI is due to the change. It is even, so the run uses TLS and tokens.
const defaultSeed = 2

// runs counts the runs of this process (go test -count). Each has another seed.
var runs uint64

func settings(t *testing.T) Options {
	t.Helper()
	o := Options{Seed: defaultSeed, Duration: shortRun}
	if text := environment.seed; text != "" {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("SNIPDB_CHAOS_SEED: %v", err)
		}
		o.Seed = seed + runs
		runs++
	}
	if environment.soak != "" {
		o.Soak = true
		o.Duration = soakRun
	}
	if text := environment.duration; text != "" {
		d, err := time.ParseDuration(text)
		if err != nil {
			t.Fatalf("SNIPDB_CHAOS_DURATION: %v", err)
		}
		o.Duration = d
	}
	if text := environment.faults; text != "" {
		o.Faults = strings.Split(text, ",")
	}
	// Short runs mount nothing, unless their faults need it.
	o.Disks = o.Duration >= time.Minute || strings.Contains(environment.faults, "disk_")
	keep, err := keepIn(proctest.Keep(), o.Seed, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	o.Keep = keep
	return o
}

// keepIn makes a new folder for the data of a failed run, in dir or the temporary directory.
func keepIn(dir string, seed uint64, start time.Time) (string, error) {
	if dir == "" {
		dir = os.TempDir()
	} else if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("PROCTEST_KEEP: %w", err)
	}
	return os.MkdirTemp(dir, fmt.Sprintf("snipdb-chaos-%d-%s-", seed, start.Format("20060102-150405")))
}

func TestRunsKeepTheirDataApart(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "kept")
	start := time.Now()
	a, err := keepIn(dir, 7, start)
	if err != nil {
		t.Fatal(err)
	}
	b, err := keepIn(dir, 7, start)
	if err != nil || a == b || filepath.Dir(a) != dir || !strings.Contains(a, "snipdb-chaos-7-"+start.Format("2006")) {
		t.Errorf("two runs keep their data in %s and %s: %v", a, b, err)
	}
}

func TestChaos(t *testing.T) {
	start := time.Now()
	o := settings(t)
	t.Logf("seed %d", o.Seed)
	t.Cleanup(func() { _ = os.Remove(o.Keep) }) // only if it is empty
	r := Start(t, o)
	defer func() {
		var table strings.Builder
		r.Report(&table, time.Since(start))
		t.Logf("\n%s", table.String())
		if o.Soak {
			fmt.Printf("\n%s\n", r.soakReport()) // The test's log would indent the Markdown.
		}
		if err := r.Result(); err != nil {
			t.Errorf("seed %d: %v", o.Seed, err)
		}
	}()
	r.Faults()
	r.Verify()
}

func TestChaosWithShards(t *testing.T) {
	shards, err := strconv.Atoi(cmp.Or(environment.shards, "2"))
	if err != nil || shards < 2 {
		t.Fatalf("SNIPDB_CHAOS_SHARDS is %q; it must be a number above 1", environment.shards)
	}
	o := settings(t)
	t.Logf("seed %d", o.Seed)
	t.Cleanup(func() { _ = os.Remove(o.Keep) }) // only if it is empty
	runShards(t, o, shards)
}

func TestOneIllNode(t *testing.T) {
	// An illness lasts longer than a call's default timeout. So a call fails if it just waits for the ill node to
	// recover.
	o := illOptions{Options: settings(t), memoryMiB: 512, hold: client.DefaultTimeout + 5*time.Second}
	o.Disks = proctest.DisksWork() == nil
	o.workflows = environment.workflows != ""
	if environment.duration == "" { // one brief round, as in CI
		o.Duration = 0
		o.memoryMiB = 256
		o.hold = 4 * time.Second
	}
	t.Logf("seed %d", o.Seed)
	t.Cleanup(func() { _ = os.Remove(o.Keep) }) // this removes the folder only if it is empty
	runIllnesses(t, o)
}
