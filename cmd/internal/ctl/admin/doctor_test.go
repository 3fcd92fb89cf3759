package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// statusNode is a fake node that only returns its status.
func statusNode(t *testing.T, id string, status func() *wire.Status) string {
	t.Helper()
	return ctltest.FakeNode(t, id, func(w http.ResponseWriter, r *http.Request) any {
		if r.URL.Path != "/v1/cluster/status" {
			w.WriteHeader(http.StatusNotFound)
			return nil
		}
		return status()
	})
}

// healthy returns the status of a healthy node whose clock is ahead by that much.
func healthy(id, url string, ahead time.Duration) wire.NodeStatus {
	return wire.NodeStatus{
		ID:            id,
		HTTPAddr:      url,
		Role:          "follower",
		Voter:         true,
		Reachable:     true,
		Term:          1,
		Version:       program.Version,
		DiskFreeBytes: 67 << 30,
		DiskLeftBytes: 66 << 30,
		DiskLowBytes:  2 << 30,
		ClockMs:       time.Now().Add(ahead).UnixMilli(),
		State:         wire.StateStatus{Verdict: wire.StateAgreed},
		Storage:       wire.StorageStatus{Stall: "none"},
	}
}

// finding runs the doctor until a check has the wanted verdict, up to five times, because on a
// busy machine a node may answer too late for one survey.
func finding(t *testing.T, endpoints, name, where string, want doctor.Verdict) (doctor.Check, ctltest.Result) {
	t.Helper()
	var found doctor.Check
	var got ctltest.Result
	for range 5 {
		got = snipctl(t, endpoints, "", "-o", "json", "doctor")
		var report struct{ Checks []doctor.Check }
		if err := json.Unmarshal([]byte(got.Out), &report); err != nil {
			t.Fatalf("%v in %+v", err, got)
		}
		for _, c := range report.Checks {
			if c.Name == name && c.Where == where {
				if found = c; c.Verdict == want {
					return c, got
				}
			}
		}
	}
	t.Errorf("%s of %s: got %+v, want %s, in %s", name, where, found, want, got.Out)
	return found, got
}

// With one endpoint, the doctor also reads the clocks of the other members. If it can't reach a
// member, it uses what another one says about it.
func TestDoctorComparesClocks(t *testing.T) {
	for name, c := range map[string]struct {
		ahead     time.Duration // n2's clock, according to n2
		told      time.Duration // n2's clock, according to n1; 0: unknown
		reachable bool          // n2, from here
		want      doctor.Verdict
	}{
		"n2 is reachable, right clock":        {reachable: true, want: doctor.OK},
		"n2 is reachable, two hours off":      {reachable: true, ahead: 2 * time.Hour, want: doctor.Fail},
		"only n1 can reach n2, two hours off": {told: 2 * time.Hour, want: doctor.Fail},
		"nobody can reach n2":                 {want: doctor.Warn},
	} {
		t.Run(name, func(t *testing.T) {
			second := ctltest.Unreachable()
			if c.reachable {
				second = statusNode(t, "n2", func() *wire.Status {
					return &wire.Status{Leader: "n1", Term: 1, Nodes: []wire.NodeStatus{healthy("n2", "", c.ahead)}}
				})
			}
			var first string
			first = statusNode(t, "n1", func() *wire.Status {
				n2 := healthy("n2", second, c.told)
				if c.told == 0 {
					n2.ClockMs = 0
				}
				return &wire.Status{Leader: "n1", Term: 1, Nodes: []wire.NodeStatus{healthy("n1", first, 0), n2}}
			})
			finding(t, first, "clocks", "cluster", c.want)
		})
	}
	alone := statusNode(t, "n1", func() *wire.Status {
		return &wire.Status{Leader: "n1", Term: 1, Nodes: []wire.NodeStatus{healthy("n1", "", 0)}}
	})
	finding(t, alone, "clocks", "cluster", doctor.Skip)
}

func TestDoctorReportsANodeThatRefusesWrites(t *testing.T) {
	url := statusNode(t, "n1", func() *wire.Status {
		n := healthy("n1", "", 0)
		n.DiskLowBytes = 100 << 30
		n.Refusing = []string{"disk_low"}
		n.Errors = []string{"the data disk is low"}
		return &wire.Status{Leader: "n1", Term: 1, Nodes: []wire.NodeStatus{n}}
	})
	got, all := finding(t, url, "disk space", "n1", doctor.Fail)
	if !strings.Contains(got.Advice, "--disk-low-bytes") || all.Code != cli.ExitFailed {
		t.Errorf("got %+v, exit code %d", got, all.Code)
	}
}

// listingNode is a fake node with so many collections and tokens. With a negative number, it refuses the list.
func listingNode(t *testing.T, collections, tokens int) (url string) {
	t.Helper()
	return ctltest.FakeNode(t, "n1", func(w http.ResponseWriter, r *http.Request) any {
		switch {
		case r.URL.Path == "/v1/cluster/status":
			nodes := []wire.NodeStatus{healthy("n1", "http://"+r.Host, 0)}
			return &wire.Status{ClusterID: "c", Leader: "n1", Nodes: nodes}
		case r.URL.Path == "/v1/collections" && collections >= 0:
			return wire.CollectionList{Items: make([]wire.Collection, collections)}
		case r.URL.Path == "/v1/tokens" && tokens >= 0:
			return wire.TokenList{Items: make([]wire.Token, tokens)}
		}
		w.WriteHeader(http.StatusForbidden)
		return nil
	})
}

func TestDoctorWarnsNearTheLimitsOrSaysThatItCannotTell(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]int{"collections": snippet.MaxCollections, "tokens": doctor.MaxTokens} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodeWith := func(count int) string {
				counts := map[string]int{name: count}
				return listingNode(t, counts["collections"], counts["tokens"])
			}
			near := limit * 4 / 5
			found, _ := finding(t, nodeWith(near), name, "cluster", doctor.Warn)
			if want := fmt.Sprintf("%d of at most %d;", near, limit); !strings.HasPrefix(found.Found, want) {
				t.Errorf("got %+v, want %q", found, want)
			}
			if got := snipctl(t, nodeWith(near-1), "", "doctor"); strings.Contains(got.Out, "of at most") {
				t.Errorf("below four fifths of the limit: %s", got.Out)
			}
			refusing := nodeWith(-1)
			finding(t, refusing, name, refusing, doctor.Skip)
		})
	}
}
