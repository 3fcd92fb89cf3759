package statecheck

import (
	"errors"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/status"
)

// TestJudge checks invariant D1. Each row has the nodes' hashes at one index. "-" means that the
// node has none, "?" that it doesn't answer. A node whose name begins with L has no vote.
func TestJudge(t *testing.T) {
	const (
		agreed, diverged    = status.StateAgreed, status.StateDiverged
		disputed, unchecked = status.StateDisputed, status.StateUnchecked
	)
	for _, row := range []struct {
		what  string
		nodes string
		want  map[string]string
	}{
		{"all the same", "A=x B=x C=x", map[string]string{"A": agreed, "B": agreed, "C": agreed}},
		{"one of three differs", "A=x B=x C=y", map[string]string{"A": agreed, "B": agreed, "C": diverged}},
		{"one of three differs and one is down", "A=x B=? C=y",
			map[string]string{"A": disputed, "C": disputed}},
		{"one of three is down", "A=x B=x C=?", map[string]string{"A": agreed, "B": agreed}},
		{"two of three are down", "A=x B=? C=?", map[string]string{"A": unchecked}},
		{"one is behind", "A=x B=x C=-", map[string]string{"A": agreed, "B": agreed, "C": unchecked}},
		{"all but one are behind", "A=x B=- C=-",
			map[string]string{"A": unchecked, "B": unchecked, "C": unchecked}},
		{"all differ", "A=x B=y C=z", map[string]string{"A": disputed, "B": disputed, "C": disputed}},
		{"one against one", "A=x B=y", map[string]string{"A": disputed, "B": disputed}},
		{"two against two", "A=x B=x C=y D=y",
			map[string]string{"A": disputed, "B": disputed, "C": disputed, "D": disputed}},
		{"three against one", "A=x B=x C=x D=y",
			map[string]string{"A": agreed, "B": agreed, "C": agreed, "D": diverged}},
		{"a majority of those that answer, but not of all", "A=x B=x C=y D=? E=?",
			map[string]string{"A": disputed, "B": disputed, "C": disputed}},
		{"a majority of all, two are down", "A=x B=x C=x D=? E=?",
			map[string]string{"A": agreed, "B": agreed, "C": agreed}},
		{"a learner differs", "A=x B=x C=x L=y",
			map[string]string{"A": agreed, "B": agreed, "C": agreed, "L": diverged}},
		{"learners make no majority", "A=x B=? C=? L1=y L2=y L3=y",
			map[string]string{"A": disputed, "L1": disputed, "L2": disputed,
				"L3": disputed}},
		{"a learner of a single node differs", "A=x L=y", map[string]string{"A": agreed, "L": diverged}},
	} {
		var answers []answer
		for f := range strings.FieldsSeq(row.nodes) {
			id, hash, _ := strings.Cut(f, "=")
			a := answer{member: contract.Member{ID: id, Voter: !strings.HasPrefix(id, "L")}}
			a.hashes = &Hashes{Points: []status.HashPoint{{Index: 5, Term: 1, Hash: "old"}}}
			switch hash {
			case "?":
				a.err = errors.New("no answer")
			case "-":
			default:
				a.hashes.Points = append(a.hashes.Points, status.HashPoint{Index: 7, Term: 2, Hash: hash})
			}
			answers = append(answers, a)
		}
		if got, _ := judge(7, answers); !maps.Equal(got, row.want) {
			t.Errorf("%s: %v, want %v", row.what, got, row.want)
		}
	}
	var answers []answer
	for id, term := range map[string]uint64{"A": 2, "B": 2, "C": 3} {
		hashes := &Hashes{Points: []status.HashPoint{{Index: 7, Term: term, Hash: "x"}}}
		answers = append(answers, answer{member: contract.Member{ID: id, Voter: true}, hashes: hashes})
	}
	if got, _ := judge(7, answers); got["C"] != status.StateDiverged {
		t.Errorf("an entry of another term: %v", got)
	}
}

// storing is a Group that only stores a divergence.
type storing struct{ Group }

func (storing) Diverged(*Divergence) error { return nil }

// The state of this node is that after entry 10, which has term 5.
func TestCompareWithTheLeader(t *testing.T) {
	for _, row := range []struct {
		what   string
		log    bool // an entry of its log, else its commit index
		index  uint64
		term   uint64
		reason string // "" if that fits
	}{
		{"the same entry", true, 10, 5, ""},
		{"an earlier entry", true, 9, 4, ""},
		{"a later entry", true, 11, 6, ""},
		{"the same entry in another term", true, 10, 4, "that has term 4 at entry 10"},
		{"an earlier entry in a later term", true, 9, 6, "that has term 6 at entry 9"},
		{"the same index", false, 10, 5, ""},
		{"a later index", false, 11, 5, ""},
		{"the same index in another term", false, 10, 6, "that has term 6 at entry 10"},
		{"an earlier index", false, 9, 5, "that is committed up to entry 9"},
	} {
		c := New(storing{}, Options{Now: time.Now, Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry()})
		compare := c.CompareCommit
		if row.log {
			compare = c.CompareLog
		}
		compare(10, 5, row.index, row.term)
		err := c.Diverged()
		if (err == nil) != (row.reason == "") || err != nil && !strings.Contains(err.Error(), row.reason) {
			t.Errorf("%s: %v, want %q", row.what, err, row.reason)
		}
	}
}
