package shards

import (
	"errors"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// createToken stores the token "t", and waits until another shard's node has it.
func createToken(t *testing.T, first, other *node) {
	t.Helper()
	c := command.CreateSentinelToken()
	c.GetCreateToken().GetToken().Id = "t"
	_, err := first.shards.client.proposeApplied(t.Context(), Default, c)
	must(t, err)
	must(t, other.shards.Refresh(t.Context()))
}

// Even if its leader refuses the token, a shard doesn't confirm while one of its nodes says that it accepts it.
func TestANodeThatCannotCatchUpConfirmsNoRevocation(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	first, b := all[0], all[1]
	createToken(t, first, b)
	first.notReady.Store(&contract.ErrNoLeader)
	_, err := first.apply(command.Revocation("t"))
	must(t, err)
	listed := findShard(first.state.Catalog(), "b")
	if first.shards.nodesRefuse(t.Context(), listed, "t") {
		t.Error("the node confirms without a new copy")
	}
	first.notReady.Store(nil)
	if !first.shards.nodesRefuse(t.Context(), listed, "t") || len(b.shards.Tokens()) != 0 {
		t.Errorf("the node doesn't confirm, or has the tokens %v", b.shards.Tokens())
	}
}

func TestADefaultShardThatHasLostItsOnlyTokenClosesAgain(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	before := len(all[0].logged())
	createToken(t, all[0], all[1])
	all[0].recover(before)
	eventually(t, "both shards have the sentinel", func() error {
		isSentinel := func(t *command.Token) bool { return t.GetId() == command.SentinelTokenID }
		for _, n := range all {
			if !slices.ContainsFunc(n.shards.Tokens(), isSentinel) {
				return errors.New(n.id + " lacks it")
			}
		}
		return nil
	})
}
