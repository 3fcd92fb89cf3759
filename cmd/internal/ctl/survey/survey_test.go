package survey

import (
	"errors"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestMergePrefersANodesOwnStatus(t *testing.T) {
	node := func(id string, applied uint64, up bool) wire.NodeStatus {
		return wire.NodeStatus{
			ID:           id,
			HTTPAddr:     "http://" + id,
			Reachable:    up,
			AppliedIndex: applied,
			CommitIndex:  applied,
			Term:         5,
		}
	}
	views := []View{
		{Endpoint: "http://n1", Node: "n1", Status: &wire.Status{Leader: "n1", Term: 4,
			Nodes: []wire.NodeStatus{node("n1", 10, true), node("n2", 5, true), node("n3", 0, false)}}},
		{Endpoint: "http://n2", Node: "n2", Status: &wire.Status{Leader: "n2", Term: 5, BackupNode: "n3",
			Nodes: []wire.NodeStatus{node("n1", 0, false), node("n2", 20, true), node("n3", 19, true)}}},
		{Endpoint: "http://n4/", Err: errors.New("refused")},
		{Endpoint: "http://n3", Err: errors.New("refused")},
	}
	got, err := Merge(views)
	if err != nil {
		t.Fatal(err)
	}
	if got.Leader != "n2" || got.Term != 5 || got.BackupNode != "n3" || len(got.Nodes) != 4 {
		t.Fatalf("got %+v", got)
	}
	var text []string
	for _, n := range got.Nodes {
		text = append(text, n.ID)
		if n.ID == "n1" && (n.AppliedIndex != 10 || !n.Reachable || n.Lag != 10) {
			t.Errorf("n1's own status is not used: %+v", n)
		}
		if n.ID == "n3" && !n.Reachable {
			t.Errorf("n3 is reachable from n2: %+v", n)
		}
	}
	if strings.Join(text, " ") != "? n1 n2 n3" {
		t.Errorf("nodes %v", text)
	}
}

func TestOnlyTheLeaderKnowsWhoVotes(t *testing.T) {
	nodes := func(voter bool) *wire.Status {
		return &wire.Status{Leader: "n1", Term: 3, Nodes: []wire.NodeStatus{
			{ID: "n1", Reachable: true, Voter: true},
			{ID: "n2", Reachable: true, Voter: voter, AwaitsVote: !voter},
		}}
	}
	for _, views := range [][]View{
		{{Node: "n1", Status: nodes(false)}, {Node: "n2", Status: nodes(true)}},
		{{Node: "n2", Status: nodes(true)}, {Node: "n1", Status: nodes(false)}},
	} {
		got, err := Merge(views)
		if err != nil || got.Nodes[1].Voter || !got.Nodes[1].AwaitsVote {
			t.Errorf("an empty node believes that it has a vote: %+v, %v", got, err)
		}
	}
}
