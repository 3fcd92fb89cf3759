package chaos

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/httpapi/client"
)

// calls returns n calls a second for the first seconds of a run.
func calls(seconds, n int, make func() *workload.Op) (ops []*workload.Op) {
	for i := range seconds * n {
		o := make()
		o.Call = int64(i) * int64(time.Second) / int64(n)
		o.Return = o.Call + 1e6
		if o.Outcome == "" {
			o.Outcome = workload.OK
		}
		ops = append(ops, o)
	}
	return ops
}

// goodRun is ten seconds of successful calls.
func goodRun() []*workload.Op {
	ops := calls(10, 20, func() *workload.Op { return &workload.Op{Kind: workload.KindPut} })
	for _, level := range []string{
		client.LevelLinearizable, client.LevelBounded, client.LevelSession, client.LevelLocal,
	} {
		read := func() *workload.Op { return &workload.Op{Kind: workload.KindRead, Level: level} }
		ops = append(ops, calls(10, 10, read)...)
	}
	return ops
}

func TestCheckCalm(t *testing.T) {
	calms := []workload.Span{{From: 0, To: 4e9}, {From: 6e9, To: 10e9}}
	if _, found := CheckCalm(goodRun(), calms); len(found) != 0 {
		t.Errorf("a good run: %v", found)
	}
	for _, k := range classes {
		ops := goodRun()
		for _, o := range ops {
			if k.has(o) {
				o.Outcome = workload.Failed
				o.Error = "no_leader"
				o.Return = o.Return + int64(3*time.Second)
			}
		}
		if _, found := CheckCalm(ops, calms); len(found) != 1 || !strings.Contains(found[0].Detail, k.name) {
			t.Errorf("all %s fail: %v", k.name, found)
		}
		ops = slices.DeleteFunc(goodRun(), k.has)
		if _, found := CheckCalm(ops, calms); len(found) != 1 || !strings.Contains(found[0].Detail, k.name) {
			t.Errorf("there are no %s: %v", k.name, found)
		}
	}
	ops := goodRun()
	for i, o := range ops {
		if !o.IsRead() && i%12 != 0 {
			o.Outcome = workload.Failed
			o.Error = "overloaded"
		}
	}
	if _, found := CheckCalm(ops, calms); len(found) != 1 {
		t.Errorf("most writes fail: %v", found)
	}
	// Failures during a fault are allowed.
	for _, o := range ops {
		if o.Call < 4e9 || o.Call >= 6e9 {
			o.Outcome = workload.OK
		}
	}
	if _, found := CheckCalm(ops, calms); len(found) != 0 {
		t.Errorf("most writes fail in a fault: %v", found)
	}
}

func TestCheckProved(t *testing.T) {
	for _, c := range []struct {
		n    int
		rate float64
		want int
	}{
		{0, 0, 1}, {1, 0, 0}, {1, 0.01, 0}, {99, 1, 1}, {100, 1, 0},
	} {
		check := workload.Check{What: "reads", Looked: c.n, PerSecond: c.rate}
		if found := CheckProved([]workload.Check{check}, 100*time.Second); len(found) != c.want {
			t.Errorf("%+v: %v", c, found)
		}
	}
}

func TestCheckFaults(t *testing.T) {
	none := errors.New("only root can mount a file system")
	for _, c := range []struct {
		faults string
		disks  error
		says   string
	}{
		{"kill_leader,ring", none, ""},
		{"kill_leader,disk_hang", nil, ""},
		{"kill_leader,nosuch_fault,", nil, `"nosuch_fault", ""; there are kill_one, `},
		{"ring,disk_hang,disk_full_leader", none, "disk_hang, disk_full_leader: each node needs a disk of its own"},
	} {
		err := checkFaults(strings.Split(c.faults, ","), c.disks)
		if c.says == "" && err != nil || c.says != "" && (err == nil || !strings.Contains(err.Error(), c.says)) {
			t.Errorf("%s: %v", c.faults, err)
		}
	}
	if err := checkFaults(nil, none); err != nil {
		t.Errorf("a run of all faults: %v", err)
	}
}

func TestLogOfTheAddedNodeIsRead(t *testing.T) {
	r := &Run{
		nodes: []*proctest.Node{{ID: "n1"}},
		extra: &proctest.Node{ID: "x1"},
		load:  &workload.Workload{History: workload.NewHistory()},
	}
	fmt.Fprintln(r.nodes[0], `level=INFO msg="election won" term=3`)
	fmt.Fprintln(r.extra, `level=INFO msg="election won" term=3`)
	fmt.Fprintln(r.extra, `panic: oh`)
	r.readLogs()
	checkers := map[string]bool{}
	for _, v := range r.violations {
		checkers[v.Checker] = true
	}
	if !checkers["log"] || !checkers["one_leader"] {
		t.Errorf("found %v", r.violations)
	}
}

func TestTwoLeadersInOneTerm(t *testing.T) {
	log := `time=x level=INFO msg="election won" component=raft term=3 tally=2`
	f := ReadLog("n1", log+"\npanic: oh\n"+`time=x level=INFO msg="snapshot installed"`)
	if f.Elections != 1 || f.Installs != 1 || len(f.Alarms) != 1 || len(f.Reigns) != 1 {
		t.Fatalf("read %+v", f)
	}
	const taken, installed = `msg="snapshot taken" index=9` + "\n", `msg="snapshot installed" index=8`
	back := ReadLog("n1", taken+installed)
	restarted := ReadLog("n1", taken+`msg="the API answers"`+"\n"+installed)
	if len(back.Alarms) != 1 || len(restarted.Alarms) != 0 {
		t.Errorf("alarms for an older snapshot: %v; after a restart: %v", back.Alarms, restarted.Alarms)
	}
	seen := append(f.Reigns, Reign{2, "n2", "status"}, Reign{3, "n1", "status"})
	if terms, found := CheckTerms(seen); terms != 2 || len(found) != 0 {
		t.Errorf("%d terms, %v", terms, found)
	}
	if _, found := CheckTerms(append(seen, Reign{3, "n2", "status"})); len(found) != 1 {
		t.Errorf("two leaders in term 3: %v", found)
	}
}
