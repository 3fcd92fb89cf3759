package documents

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Each owner has two agents, which keep replacing the same fact while the leader of a shard is killed. Ids are global,
// so writes also involve the id index of the other shard.
func TestAgentsReplaceOneFactWhileAShardLosesItsLeader(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	const owners, rounds = 4, 8
	c := proctest.Start(t, proctest.Options{})
	leader := c.Leader()
	c.AddShard("b", 1)
	var endpoints []string
	for _, n := range c.Nodes {
		endpoints = append(endpoints, n.URL)
	}
	var admin wire.Token
	leader.Must(http.StatusCreated, http.MethodPost, "/v1/tokens", wire.TokenInput{Role: "admin"}, &admin)
	connect := func(owner int) *client.Client {
		var token wire.Token
		in := wire.TokenInput{Role: "write", Owner: &wire.Owner{Type: "user", ID: fmt.Sprint(owner)}}
		leader.Must(http.StatusCreated, http.MethodPost, "/v1/tokens", in, &token,
			"Authorization", "Bearer "+admin.Token)
		cl, err := client.New(endpoints, client.Options{Token: token.Token})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { cl.Close() })
		return cl
	}
	var agents [owners][2]*client.Client
	for owner := range agents {
		agents[owner] = [2]*client.Client{connect(owner), connect(owner)}
	}
	leader = c.LeaderOf(c.Nodes[:3])

	halfway := make(chan struct{})
	reachHalfway := sync.OnceFunc(func() { close(halfway) })
	var all sync.WaitGroup
	for _, pair := range agents {
		all.Go(func() {
			defer reachHalfway()
			first, err := rememberUntilAnswered(t.Context(), pair[0], wire.RememberInput{Text: "Priya lives in Leeds."})
			history := []wire.Fact{first}
			for round := 0; round < rounds && err == nil; round++ {
				if round == rounds/2 {
					reachHalfway()
				}
				var winner wire.Fact
				winner, err = replaceAtOnce(t.Context(), pair, history[round].ID, round)
				history[round].ReplacedBy = winner.ID
				history = append(history, winner)
			}
			if err != nil {
				t.Error(err)
				return
			}
			checkHistory(t, pair[1], history)
		})
	}
	<-halfway
	leader.Kill()
	all.Wait()
}

// replaceAtOnce has two agents replace the same fact concurrently. Exactly one must succeed, and the other must get a
// revision mismatch.
func replaceAtOnce(ctx context.Context, agents [2]*client.Client, id string, round int) (wire.Fact, error) {
	var stored [2]wire.Fact
	var errs [2]error
	var both sync.WaitGroup
	for i, cl := range agents {
		in := wire.RememberInput{Text: fmt.Sprintf("Move %d, says agent %d.", round, i), Replaces: []string{id}}
		both.Go(func() { stored[i], errs[i] = rememberUntilAnswered(ctx, cl, in) })
	}
	both.Wait()
	for i := range agents {
		if errs[i] == nil && client.CodeOf(errs[1-i]) == wire.CodeRevisionMismatch {
			return stored[i], nil
		}
	}
	return wire.Fact{}, fmt.Errorf("round %d: want one success and one refusal, got %v", round, errs)
}

// rememberUntilAnswered repeats a call while the cluster can't serve it, as an agent would.
func rememberUntilAnswered(ctx context.Context, cl *client.Client, in wire.RememberInput) (wire.Fact, error) {
	ctx, cancel := context.WithTimeout(ctx, proctest.Timeout)
	defer cancel()
	for {
		out, _, err := cl.Remember(ctx, "memory", in)
		if err == nil {
			return wire.Fact{ID: out.ID, Text: in.Text}, nil
		}
		if client.CodeOf(err) == wire.CodeRevisionMismatch || ctx.Err() != nil {
			return wire.Fact{}, err
		}
	}
}

// checkHistory checks that an owner has exactly the acknowledged facts, each replaced by the next. A search for the
// text of the first fact must return the last fact.
func checkHistory(t *testing.T, cl *client.Client, want []wire.Fact) {
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Timeout)
	defer cancel()
	links := func(facts []wire.Fact) string {
		byID := map[string]string{}
		for _, f := range facts {
			byID[f.ID] = f.Text + ">" + f.ReplacedBy
		}
		return fmt.Sprint(byID)
	}
	check := func(in wire.RecallInput, want []wire.Fact) {
		got, _, err := cl.Recall(ctx, "memory", in, client.WithConsistency(client.Linearizable()))
		if err != nil {
			t.Error(err)
		} else if links(got.Facts) != links(want) {
			t.Errorf("recall %q: got %s, want %s", in.Text, links(got.Facts), links(want))
		}
	}
	check(wire.RecallInput{History: true, Limit: new(100)}, want)
	check(wire.RecallInput{Text: "Priya"}, want[len(want)-1:])
}
