package shards

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/cluster/shards/internal/searchrpc"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

func (n *node) AdmitWrite(contract.Write, int64, bool) error { return nil }

func (n *node) Ready() error {
	if err := n.notReady.Load(); err != nil {
		return *err
	}
	return nil
}

func (n *node) Search(
	ctx context.Context, _ contract.Consistency, collection string, q *snippet.Search,
) (*snippet.SearchResult, uint64, uint64, error) {
	result, at, err := n.state.Search(ctx, collection, q)
	return result, at.Index, at.Term, err
}

func (n *node) OpenSearch(
	ctx context.Context, _ contract.Consistency, collection string, q *snippet.Search,
) (LocalSearch, error) {
	if err := n.injectReadFault("open"); err != nil {
		return nil, err
	}
	part, err := n.state.Part(ctx, collection, q)
	if err != nil {
		return nil, err
	}
	return testSearch{part, n}, nil
}

// testSearch adapts an open search of the state machine.
type testSearch struct {
	*fsm.Part
	n *node
}

func (s testSearch) View() View { return testView{s.State, s.n} }

func textSearch(t *testing.T, words string) *snippet.Search {
	q := &snippet.Search{Text: words, Limit: 100}
	must(t, q.Normalize())
	return q
}

// Any node of three shards returns the hits and scores of a single shard, and releases the searches that it opened.
func TestDistributedSearchMatchesASingleShard(t *testing.T) {
	single, all := startNode(t, Default), startNodes(t, Default, "b", "c")
	for i := range 150 { // enough that lists are brief, and hits are fetched in a step of their own
		content := strings.Repeat("word ", 1+i%7) + fmt.Sprint("text", i%9)
		for _, n := range []*node{single, all[0]} {
			n.propose(put(fmt.Sprint("d", i), content, fmt.Sprint("a", i%10)))
		}
	}
	hitsAt := func(n *node, q *snippet.Search) (hits []string) {
		result, _, _, err := n.shards.Search(t.Context(), contract.Consistency{Level: contract.Linearizable}, "c", q)
		must(t, err)
		for _, hit := range result.Hits {
			hits = append(hits, fmt.Sprintf("%s %.6f %.6f %s", hit.Document.ID, hit.Score, *hit.Relevance, hit.Content))
		}
		return hits
	}
	ofOwner := textSearch(t, "word")
	ofOwner.Owners = []snippet.Owner{{Type: "agent", ID: "a3"}}
	relevant := textSearch(t, "word text4")
	relevant.MinRelevance = 0.5
	for _, q := range []*snippet.Search{textSearch(t, "word text4"), textSearch(t, "text4"), ofOwner, relevant} {
		want := hitsAt(single, q)
		for _, n := range all {
			if got := hitsAt(n, q); len(got) == 0 || !slices.Equal(got, want) {
				t.Errorf("%q at %s:\ngot  %q\nwant %q", q.Text, n.id, got, want)
			}
		}
	}
	for _, n := range all {
		eventually(t, "the open searches are released", func() error {
			n.shards.reads.views.mu.Lock()
			defer n.shards.reads.views.mu.Unlock()
			if open := len(n.shards.reads.views.pinned); open > 0 {
				return fmt.Errorf("%s has %d", n.id, open)
			}
			return nil
		})
	}
}

// mixedShard stands for a remote shard whose nodes run different releases. One real node serves all their RPCs.
type mixedShard struct {
	client searchClient
	// releases has the release of each node by id: "routeless" lacks routeSearch, "older" doesn't know a field of the
	// request, and any other knows everything.
	releases map[string]string
	calls    []string
}

func newMixedShard(t *testing.T, releases map[string]string) *mixedShard {
	n := startNode(t, Default)
	n.propose(put("d", "word", ""))
	m := &mixedShard{releases: releases}
	call := func(ctx context.Context, to *command.Member, route string, body []byte) ([]byte, error) {
		m.calls = append(m.calls, to.GetNodeId()+" "+route)
		switch m.releases[to.GetNodeId()] {
		case "routeless":
			return nil, peers.EncodeError(contract.ErrOldRelease)
		case "older":
			body = protowire.AppendVarint(protowire.AppendTag(body, 999, protowire.VarintType), 1)
		}
		return n.shards.reads.onSearch(ctx, body)
	}
	m.client = searchClient{n.shards.client.remote("b"), call}
	return m
}

// search sends a search to the nodes in this order, and checks the RPCs and the error.
func (m *mixedShard) search(t *testing.T, q *snippet.Search, nodes string, wantErr error, wantCalls ...string) {
	t.Helper()
	m.calls = nil
	members := convert(strings.Fields(nodes), func(id string) *command.Member { return &command.Member{NodeId: id} })
	query := &searchrpc.Query{Consistency: contract.Consistency{Level: contract.Local}, Collection: "c", Search: *q}
	response, _, err := m.client.open(t.Context(), members,
		&searchrpc.Request{Step: searchrpc.StepSearch, Query: query})
	if !errors.Is(err, wantErr) || err == nil && len(response.Result.Hits) != 1 {
		t.Errorf("the search returned %+v, %v; want the error %v", response, err, wantErr)
	}
	if !slices.Equal(m.calls, wantCalls) {
		t.Errorf("the RPCs were %q, want %q", m.calls, wantCalls)
	}
}

func TestSearchWithANewOptionNeedsAnUpgradedNode(t *testing.T) {
	m, q := newMixedShard(t, map[string]string{"oldest": "routeless", "old": "older"}), textSearch(t, "word")
	m.search(t, q, "oldest old", contract.ErrOldRelease, "oldest search", "old search")
	m.search(t, q, "oldest old new", nil, "oldest search", "old search", "new search")
	m.releases["old"] = "upgraded"
	m.search(t, q, "old", nil, "old search")
}
