package shards

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// readFault runs in the reads of a test node. step is "open" when a view or search is opened, and "continue" when
// one is read. A non-nil error fails the read.
type readFault func(step string) error

func (n *node) injectReadFault(step string) error {
	if f := n.readFault.Load(); f != nil {
		return (*f)(step)
	}
	return nil
}

func (v testView) Snippets(
	ctx context.Context, coll uint32, d *snippet.Document, from, limit int, withVectors bool,
) ([]snippet.Snippet, error) {
	if err := v.n.injectReadFault("continue"); err != nil {
		return nil, err
	}
	return v.View.Snippets(ctx, coll, d, from, limit, withVectors)
}

func (s testSearch) List(
	ctx context.Context, totals *rank.Counts, match, near int, created snippet.Period,
) (*rank.Candidates, error) {
	if err := s.n.injectReadFault("continue"); err != nil {
		return nil, err
	}
	return s.Part.List(ctx, totals, match, near, created)
}

// readsOfAllShards are reads that take several RPCs to each shard, by name.
func readsOfAllShards(t *testing.T, n *node) map[string]func() error {
	session := contract.Consistency{Level: contract.Session}
	return map[string]func() error{
		"a list with snippets": func() error {
			v, err := n.shards.View(t.Context(), session)
			must(t, err)
			defer v.Close()
			coll, err := v.Collection("c")
			must(t, err)
			page, err := v.Documents(t.Context(), coll.ID, snippet.ListQuery{})
			for i := 0; err == nil && i < len(page.Documents); i++ {
				_, err = v.Snippets(t.Context(), coll.ID, &page.Documents[i], 0, 1, false)
			}
			return err
		},
		"a search": func() error {
			_, _, _, err := n.shards.Search(t.Context(), session, "c", textSearch(t, "word"))
			return err
		},
	}
}

// startTwoWithDocuments starts the default shard and, behind a relay, shard b. Each has a document.
func startTwoWithDocuments(t *testing.T) ([]*node, *relay) {
	first := startNode(t, Default)
	second, relay := startRelayedNode(t, "b", first)
	all := []*node{first, second}
	awaitBalanced(t, all)
	for _, shard := range []string{Default, "b"} {
		all[0].propose(put(all[0].idIn(shard), "word", ""))
	}
	return all, relay
}

// wantShardError fails the test unless the API would respond with 503 and name the shard.
func wantShardError(t *testing.T, what string, err error, shard string) {
	t.Helper()
	down, ok := errors.AsType[*contract.ShardError](err)
	if !ok || down.Shard != shard || contract.Outcome(err) != contract.OutcomeNotApplied {
		t.Errorf("%s: %v, want a ShardError of %s", what, err, shard)
	}
}

// The connection to a node of another shard ends while that node works on a read.
func TestANodeDiesDuringARead_Race(t *testing.T) {
	t.Parallel()
	all, relay := startTwoWithDocuments(t)
	for _, at := range []string{"open", "continue"} {
		all[1].readFault.Store(new(readFault(func(step string) error {
			if step == at {
				relay.dropConnections()
			}
			return nil
		})))
		for name, read := range readsOfAllShards(t, all[0]) {
			wantShardError(t, name+" at "+at, read(), "b")
		}
	}
}

func TestAReadNamesTheShardThatHasNoLeader(t *testing.T) {
	t.Parallel()
	all, _ := startTwoWithDocuments(t)
	all[1].readFault.Store(new(readFault(func(string) error { return contract.ErrNoLeader })))
	want := contract.Consistency{Level: contract.Linearizable}
	_, ownView := all[1].shards.View(t.Context(), want)
	_, _, _, ownSearch := all[1].shards.Search(t.Context(), want, "c", textSearch(t, "word"))
	others := readsOfAllShards(t, all[0])
	for what, err := range map[string]error{
		"a view at its own node":    ownView,
		"a search at its own node":  ownSearch,
		"a list at another shard":   others["a list with snippets"](),
		"a search at another shard": others["a search"](),
	} {
		wantShardError(t, what, err, "b")
		if !strings.Contains(fmt.Sprint(err), "consistency=local") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// The API refreshes the tokens before it refuses an unknown one.
func TestTheDefaultShardIsDownDuringARefresh(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	must(t, all[0].shards.Close(t.Context()))
	wantShardError(t, "a refresh", all[1].shards.Refresh(t.Context()), Default)
	wantShardError(t, "a drain", all[1].shards.Drain(t.Context(), "b"), Default)
}

// A client would retry no_leader for ever, and an operator would look for the cause in the wrong place.
func TestInternalErrorsAreNotReportedAsNoLeader(t *testing.T) {
	t.Parallel()
	all, _ := startTwoWithDocuments(t)
	damage := errors.New("a block is damaged")
	check := func(what string, err error) {
		t.Helper()
		if errors.Is(err, contract.ErrNoLeader) || !strings.Contains(fmt.Sprint(err), damage.Error()) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for _, at := range []string{"continue", "open"} {
		all[1].readFault.Store(new(readFault(func(step string) error {
			if step == at {
				return damage
			}
			return nil
		})))
		for name, read := range readsOfAllShards(t, all[0]) {
			check(name+" at "+at, read())
		}
	}
	// A deletion by ids first looks for the documents, in the node's own shard or in another.
	for _, n := range all {
		_, err := n.shards.ProposeFor(t.Context(), contract.Write{Operations: 1}, &command.Command{
			Op: &command.Command_Mutation{Mutation: &command.Mutation{
				Collection: "c",
				Op: &command.Mutation_DeleteDocuments{
					DeleteDocuments: &command.DeleteDocuments{Ids: []string{n.idIn("b")}},
				},
			}},
		})
		check("a deletion at "+n.id, err)
		if contract.Outcome(err) != contract.OutcomeNotApplied {
			t.Errorf("a deletion at %s may have been applied: %v", n.id, err)
		}
	}
}

// A node that is behind has not failed. The client is told to retry.
func TestALaggingShardIsNoInternalError(t *testing.T) {
	t.Parallel()
	all, _ := startTwoWithDocuments(t)
	for _, lag := range []error{contract.ErrBehind, contract.ErrTooStale} {
		all[1].readFault.Store(new(readFault(func(string) error { return fmt.Errorf("%w: index 7", lag) })))
		for name, read := range readsOfAllShards(t, all[0]) {
			if err := read(); !errors.Is(err, lag) && !errors.Is(err, contract.ErrNoLeader) {
				t.Errorf("%s: %v, want %v", name, err, lag)
			}
		}
	}
}
