package workload

import (
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The first workers of each kind.
const (
	balancedID = balancedEvery - 1
	plainID    = 2*balancedEvery - 1
)

// behindBalancer returns the only worker of a workload whose balancer is the handler.
func behindBalancer(t *testing.T, id int, handler http.HandlerFunc) *worker {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	load := &Workload{History: NewHistory(), tb: t, o: Options{Balancer: server.URL, Patience: time.Minute}}
	w := &worker{load: load, id: id, rng: rand.New(rand.NewPCG(1, 1)), revisions: map[string]uint64{}}
	w.client = w.newBalancedClient(nil, "")
	w.session = w.client.NewSession()
	load.workers = []*worker{w}
	return w
}

func refuse(w http.ResponseWriter, code wire.Code, problem wire.Problem) {
	problem.Code = code
	problem.Status = code.Info().Status
	w.Header().Set("Content-Type", wire.TypeProblem)
	w.WriteHeader(problem.Status)
	_ = json.NewEncoder(w).Encode(problem)
}

func TestAPlainClientSendsAWriteOnceAndKeepsItsOutcome(t *testing.T) {
	for _, c := range []struct {
		code    wire.Code
		problem wire.Problem
		want    Outcome
	}{
		{wire.CodeNoLeader, wire.Problem{Outcome: client.OutcomeNotApplied}, Failed},
		{wire.CodeOutcomeUnknown, wire.Problem{Outcome: client.OutcomeUnknownToNode}, Unknown},
	} {
		var requests atomic.Int64
		w := behindBalancer(t, plainID, func(response http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			if key := r.Header.Get(wire.HeaderIdempotencyKey); key != "" {
				t.Errorf("a plain write has the key %q", key)
			}
			refuse(response, c.code, c.problem)
		})
		const writes = 10
		for range writes {
			w.create()
		}
		if got := requests.Load(); got != writes {
			t.Errorf("%s: %d writes made %d requests", c.code, writes, got)
		}
		for _, o := range w.load.History.Ops() {
			if o.Outcome != c.want || o.Code != string(c.code) || o.Access != Plain {
				t.Errorf("%s is recorded as %+v, want the outcome %s", c.code, o, c.want)
			}
		}
	}
}

func TestOnlyANewAcknowledgedWriteShowsThatAClientGetsThrough(t *testing.T) {
	for _, c := range []struct {
		id      int
		through bool
	}{{balancedID, true}, {plainID, false}} {
		var requests atomic.Int64
		w := behindBalancer(t, c.id, func(response http.ResponseWriter, _ *http.Request) {
			if requests.Add(1) == 2 {
				refuse(response, wire.CodeNoLeader, wire.Problem{Outcome: client.OutcomeNotApplied})
			}
		})
		w.create()
		since := w.load.History.Now()
		w.create() // it is refused once
		w.read(client.Local())
		if err := w.load.BalancedWroteSince(since); (err == nil) != c.through {
			t.Errorf("a %s client whose write was refused once: %v", w.access, err)
		}
	}
}

func TestCallsThroughTheBalancerAreCounted(t *testing.T) {
	var v Verdict
	countBalanced(&v, []*Op{
		{Kind: KindCreate, Outcome: OK},
		{Kind: KindRead, Outcome: OK},
		{Kind: KindCreate, Outcome: Failed, Access: Plain},
		{Kind: KindPop, Outcome: OK, Access: Plain, Keyed: true},
		{Kind: KindPut, Outcome: Unknown, Access: Balanced},
		{Kind: KindPut, Outcome: OK, Access: Plain},
	})
	for _, c := range v.Checks {
		want := 0
		if strings.HasSuffix(c.What, "without key or retry") {
			want = 1
		}
		if c.Looked != want {
			t.Errorf("%s: %d, want %d", c.What, c.Looked, want)
		}
	}
}
