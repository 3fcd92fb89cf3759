package e2e

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/facttest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// connectAgent returns a client of some nodes.
func connectAgent(t *testing.T, nodes []*proctest.Node, token string) *client.Client {
	t.Helper()
	var endpoints []string
	for _, n := range nodes {
		endpoints = append(endpoints, n.URL)
	}
	cl, err := client.New(endpoints, client.Options{Token: token})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return cl
}

// runningAgents are agents that make calls in the background.
type runningAgents struct {
	t    *testing.T
	done sync.WaitGroup
	// calls counts the calls of each agent, which pauses when it has made as many as allowed.
	calls   []*atomic.Int64
	allowed atomic.Int64
}

// startAgents runs the agents, with the seeds 1, 2 and so on.
func startAgents(t *testing.T, agents ...*facttest.Agent) *runningAgents {
	r := &runningAgents{t: t}
	ctx, cancel := context.WithCancel(t.Context())
	for i, a := range agents {
		a.Patience = proctest.Timeout
		count := &atomic.Int64{}
		r.calls = append(r.calls, count)
		r.done.Go(func() {
			err := a.Run(ctx, uint64(i+1), func(calls int) bool {
				count.Store(int64(calls))
				for int64(calls) >= r.allowed.Load() && ctx.Err() == nil {
					time.Sleep(10 * time.Millisecond)
				}
				return ctx.Err() == nil
			})
			if err != nil && ctx.Err() == nil {
				t.Error(err)
			}
		})
	}
	t.Cleanup(func() {
		cancel()
		r.done.Wait()
	})
	return r
}

// during lets each agent make so many further calls, runs event meanwhile, and waits for both.
func (r *runningAgents) during(calls int64, event func()) {
	r.t.Helper()
	r.allowed.Add(calls)
	event()
	proctest.Eventually(r.t, "the agents make their calls", func() error {
		for i, count := range r.calls {
			if made := count.Load(); made < r.allowed.Load() && !r.t.Failed() {
				return fmt.Errorf("agent %d has made %d", i+1, made)
			}
		}
		return nil
	})
}

// Ids are global, so the facts without an owner are spread over both shards, and an owner's are split while they move.
//
//test:shards
func TestFactsFollowTheRuleWhileSlotsMoveAndALeaderDies(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{})
	nodes := c.Nodes[:3]
	b := c.AddShard("b", 1)[0]
	var admin wire.Token
	b.Must(http.StatusCreated, http.MethodPost, "/v1/tokens", wire.TokenInput{Role: "admin"}, &admin)
	root := connectAgent(t, c.Nodes, admin.Token)
	agents := []*facttest.Agent{{Client: root, Collection: "shared"}}
	for i := range 3 {
		var token wire.Token
		owner := &wire.Owner{Type: "user", ID: fmt.Sprint(i)}
		b.Must(http.StatusCreated, http.MethodPost, "/v1/tokens", wire.TokenInput{Role: "write", Owner: owner}, &token,
			"Authorization", "Bearer "+admin.Token)
		cl := connectAgent(t, c.Nodes, token.Token)
		agents = append(agents, &facttest.Agent{Client: cl, Collection: "memory", Owner: owner})
	}
	running := startAgents(t, agents...)
	running.during(25, func() {})
	leader := c.LeaderOf(nodes)
	running.during(25, leader.Kill)
	running.during(30, func() {
		proctest.Eventually(t, "shard b begins to drain", func() error {
			_, err := root.DrainShard(t.Context(), "b")
			return err
		})
	})
}
