package admin

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// checkedCluster is a server that plays two nodes with these verdicts. A scan is running the
// first time its state is fetched, and has ended with the given result the second time.
func checkedCluster(t *testing.T, verdicts [2]string, scan wire.Verification) (string, *atomic.Int64) {
	t.Helper()
	var (
		url     string
		fetches atomic.Int64
	)
	at := &wire.HashPoint{Index: 12, Term: 3, Hash: "00ff"}
	url = ctltest.FakeNode(t, "n1", func(w http.ResponseWriter, r *http.Request) any {
		switch {
		case r.URL.Path == "/v1/cluster/status":
			return ctltest.SampleStatus()
		case r.URL.Path == "/v1/cluster/consistency":
			return wire.Consistency{Index: 12, Verdict: verdicts[1], Nodes: []wire.ConsistencyState{
				{ID: "n1", HTTPAddr: url, Voter: true, Reachable: true, AppliedIndex: 13, At: at, Verdict: verdicts[0]},
				{ID: "n2", HTTPAddr: url, Reachable: verdicts[1] != wire.StateUnchecked, Verdict: verdicts[1]},
			}}
		case r.Method == http.MethodPost:
			w.WriteHeader(http.StatusAccepted)
		case fetches.Add(1) >= 2:
			return scan
		}
		return wire.Verification{Node: "n1", Status: wire.VerifyRunning}
	})
	return url, &fetches
}

func TestCheckConsistency(t *testing.T) {
	t.Parallel()
	testenv.Long(t)
	ok := wire.Verification{Node: "n1", Status: wire.VerifyOK, Rows: 77}
	for _, c := range []struct {
		what     string
		verdicts [2]string
		scan     wire.Verification
		deep     bool
		want     int
		says     string
	}{
		{"all agree", [2]string{wire.StateAgreed, wire.StateAgreed}, ok, false, cli.ExitOK, "00ff"},
		{"one differs", [2]string{wire.StateAgreed, wire.StateDiverged}, ok, false, cli.ExitFailed, "diverged"},
		{"no majority", [2]string{wire.StateDisputed, wire.StateDisputed}, ok, false, cli.ExitFailed, "disputed"},
		{"one is down", [2]string{wire.StateAgreed, wire.StateUnchecked}, ok, false, cli.ExitUnavailable, "unchecked"},
		{"a scan without findings", [2]string{wire.StateAgreed, wire.StateAgreed}, ok, true, cli.ExitOK, "77"},
		{"a scan with findings", [2]string{wire.StateAgreed, wire.StateAgreed},
			wire.Verification{
				Node:     "n1",
				Status:   wire.VerifyFailed,
				Problems: []string{"a text is not what was written"},
			}, true, cli.ExitFailed, "a text is not what was written"},
		{"an interrupted scan", [2]string{wire.StateAgreed, wire.StateAgreed},
			wire.Verification{Status: wire.VerifyStopped, Error: "ended"}, true, cli.ExitUnavailable, "ended"},
	} {
		t.Run(c.what, func(t *testing.T) {
			url, fetches := checkedCluster(t, c.verdicts, c.scan)
			args := []string{"check", "consistency"}
			if c.deep {
				args = append(args, "--deep")
			}
			got := snipctl(t, url, "", args...)
			if got.Code != c.want || !strings.Contains(got.Out, c.says) || got.ErrOut != "" {
				t.Errorf("code %d, want %d; stdout %q, stderr %q", got.Code, c.want, got.Out, got.ErrOut)
			}
			if (fetches.Load() > 0) != c.deep {
				t.Errorf("the state of a scan was fetched %d times", fetches.Load())
			}
			var out consistencyOutput
			got = snipctl(t, url, "", append(args, "-o", "json")...)
			if err := json.Unmarshal([]byte(got.Out), &out); err != nil || out.Index != 12 ||
				(out.Scans != nil) != c.deep || got.Code != c.want {
				t.Errorf("%v in %s", err, got.Out)
			}
		})
	}
	if got := snipctl(t, "", "", "check", "consistency", "--mib-per-second", "-1"); got.Code != cli.ExitUsage {
		t.Errorf("a rate below zero: %+v", got)
	}
}

// An interrupted command stops the scan that it started, but not one that was already running.
func TestInterruptedCheckStopsItsScan(t *testing.T) {
	for status, want := range map[int]int64{http.StatusAccepted: 1, http.StatusOK: 0} {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		var stops atomic.Int64
		url := ctltest.FakeNode(t, "n1", func(w http.ResponseWriter, r *http.Request) any {
			switch r.Method {
			case http.MethodPost:
				w.WriteHeader(status)
			case http.MethodGet:
				interrupt()
			case http.MethodDelete:
				stops.Add(1)
			}
			return wire.Verification{Node: "n1", Status: wire.VerifyRunning}
		})
		s := &cli.Session{Printer: &display.Printer{Stderr: io.Discard}, Timeout: 10 * time.Second}
		if _, err := scanNode(ctx, s, url, 0); !errors.Is(err, context.Canceled) || stops.Load() != want {
			t.Errorf("status %d: %v, and the scan was stopped %d times, want %d", status, err, stops.Load(), want)
		}
	}
}
