package httpapi

import (
	"context"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// startPair starts a leader and its follower, which answers reads from the leader's state.
func startPair(tb testing.TB, change func(*settings)) (leader, follower *node) {
	tb.Helper()
	leader, follower = startNode(tb, change), startNode(tb, change)
	follower.leader = contract.LeaderInfo{ID: "leader", HTTPAddr: leader.url, Term: 1}
	follower.leads = leader.backend
	return leader, follower
}

func TestFollowerForwardsWrites(t *testing.T) {
	leader, follower := startPair(t, nil)
	var doc wire.Document
	const path = "/v1/collections/c/docs/a%2Fb+c"
	a := follower.want(t, 201, &doc, "PUT", path,
		`{"content":"x"}`, wire.HeaderIdempotencyKey, "k", "X-Request-Id", "mine")
	if a.header.Get(wire.HeaderForwardedBy) != "n1" || a.header.Get(wire.HeaderLeader) != leader.url || a.header.Get(wire.HeaderIndex) != "2" ||
		a.header.Get("ETag") != `"2"` || doc.ID != "a/b+c" ||
		a.header.Get("X-Request-Id") != "mine" {
		t.Errorf("%v %+v", a.header, doc)
	}
	a = follower.want(t, 201, nil, "PUT", path, `{"content":"x"}`, wire.HeaderIdempotencyKey, "k")
	if a.header.Get(wire.HeaderReplayed) != "true" {
		t.Error("the idempotency key did not reach the leader")
	}
	follower.want(t, 412, nil, "PUT", path, `{"content":"x"}`, "If-Match", `"99"`)
	follower.want(t, 204, nil, "DELETE", path, "")
	follower.want(t, 404, nil, "DELETE", path, "")
	if follower.index != 1 {
		t.Errorf("the follower wrote by itself: index %d", follower.index)
	}
	a = follower.do(t, "PUT", path+"?redirect=true&timeout=5s", `{}`)
	if a.status != 307 || a.header.Get("Location") != leader.url+path+"?timeout=5s" {
		t.Errorf("redirect: %d %v", a.status, a.header)
	}
}

// With several shards, the leader of a node's own shard is not where a write belongs. So a follower neither redirects
// to that leader nor recommends it.
func TestAShardedFollowerNamesNoLeader(t *testing.T) {
	_, follower := startPair(t, func(s *settings) { s.Shards = func() bool { return true } })
	a := follower.want(t, 201, nil, "PUT", "/v1/collections/c/docs/a?redirect=true", `{"content":"x"}`)
	if h := a.header; h.Get(wire.HeaderLeader) != "" || h.Get(wire.HeaderForwardedBy) != "" ||
		h.Get(wire.HeaderNode) != "n1" {
		t.Errorf("the headers are %v", h)
	}
}

// Reads are linearizable by default. Session reads include every write that was answered through the same node.
func TestReadsIncludeWritesThroughTheSameNode(t *testing.T) {
	leader, follower := startPair(t, nil)
	var asked contract.Consistency
	follower.onView = func(_ context.Context, c contract.Consistency) error { asked = c; return nil }
	reads := func(query string, want contract.Consistency) {
		t.Helper()
		follower.want(t, 200, nil, "GET", "/v1/collections"+query, "")
		if asked != want {
			t.Errorf("a read with %q asks for %+v, want %+v", query, asked, want)
		}
	}
	session := func(index uint64) contract.Consistency {
		return contract.Consistency{Level: contract.Session, MinIndex: index}
	}
	const docs = "/v1/collections/c/docs"
	const bySession = "?consistency=session"
	reads("", contract.Consistency{Level: contract.Linearizable})
	reads(bySession, session(0))
	follower.want(t, 201, nil, "PUT", docs+"/a", `{}`)
	reads(bySession, session(2))
	reads("?min_index=1", session(2))
	follower.want(t, 412, nil, "PUT", docs+"/a", `{}`, "If-None-Match", "*") // refusals count too
	reads("?min_index=1", session(3))
	reads("?consistency=local", contract.Consistency{Level: contract.Local})
	follower.want(t, 200, nil, "POST", "/v1/collections/c/batch", `{"operations":[{"op":"put_doc","id":"b","doc":{}}]}`)
	reads(bySession, session(4))
	follower.want(t, 200, nil, "POST", "/v1/collections/c/import",
		"{\"id\":\"d\"}\n{\"id\":\"e\"}\n", "Content-Type", wire.TypeNDJSON)
	reads(bySession, session(6))
	// Here only the last line has an index.
	follower.want(t, 200, nil, "POST", "/v1/collections/c/import?results=errors",
		"{\"id\":\"d\"}\n{\"id\":\"e\"}\n", "Content-Type", wire.TypeNDJSON)
	reads(bySession, session(8))
	leader.want(t, 201, nil, "PUT", docs+"/f", `{}`) // not through this node
	reads(bySession, session(8))
	reads("?min_index=9", session(9))
}

// At a far replica, each wait is a round trip to another region.
func TestARecallWaitsForTheLeaderOnce(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 200, nil, "POST", "/v1/collections/c/remember", `{"text":"Ana drinks tea."}`)
	waits := 0
	n.onView = func(_ context.Context, c contract.Consistency) error {
		if c.Level == contract.Linearizable && c.Reached == 0 {
			waits++
		}
		return nil
	}
	n.want(t, 200, nil, "POST", "/v1/collections/c/recall", `{"text":"tea"}`)
	if waits != 1 {
		t.Errorf("the recall has waited %d times", waits)
	}
}

func TestWritesWithoutALeader(t *testing.T) {
	_, follower := startPair(t, nil)
	follower.setLeader(contract.LeaderInfo{})
	a := follower.want(t, 503, nil, "PUT", "/v1/collections/c/docs/d", `{}`)
	if p := a.problem(t); p.Code != wire.CodeNoLeader || p.Reason != "no_leader" || p.Outcome != "not_applied" ||
		a.header.Get("Retry-After") == "" {
		t.Errorf("%+v", p)
	}
	// A removed node will never see a new leader, and says so.
	follower.ready = contract.ErrRemoved
	p := follower.want(t, 503, nil, "PUT", "/v1/collections/c/docs/d", `{}`).problem(t)
	if p.Code != wire.CodeNotReady || !strings.Contains(p.Detail, "was removed from the cluster") {
		t.Errorf("%+v", p)
	}
}

// A leader that doesn't know the request has not applied it, so the client may retry elsewhere.
func TestALeaderOfAnOlderReleaseRefusesWrites(t *testing.T) {
	leader, follower := startPair(t, nil)
	leader.onPropose = func(context.Context, *command.Command) error { return contract.ErrOldRelease }
	p := follower.want(t, 503, nil, "PUT", "/v1/collections/c/docs/d", `{}`).problem(t)
	if p.Code != wire.CodeNotReady || p.Outcome != "not_applied" || !strings.Contains(p.Detail, "older release") {
		t.Errorf("%+v", p)
	}
}
