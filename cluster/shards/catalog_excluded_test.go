package shards

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// checkExcluded waits until a node knows that its shard is excluded, and checks that it serves nothing.
func checkExcluded(t *testing.T, n *node) {
	t.Helper()
	const why = "there is another shard b already"
	eventually(t, "the node says why it serves nothing", func() error {
		status, err := n.shards.onStatus(t.Context(), nil)
		if err == nil && !strings.Contains(fmt.Sprint(status.Node.Errors), why) {
			err = fmt.Errorf("its errors: %v", status.Node.Errors)
		}
		return err
	})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	r, err := n.shards.ProposeFor(ctx, contract.Write{Operations: 1},
		&command.Command{Op: &command.Command_Mutation{Mutation: put(n.idIn("b"), "lost", "")}})
	if contract.Outcome(err) != contract.OutcomeNotApplied || !strings.Contains(fmt.Sprint(err), why) {
		t.Errorf("a write: %v, %v", r, err)
	}
	if n.serves() {
		t.Error("it serves reads")
	}
}

// Two sets of nodes may bootstrap a shard of the same name at the same time. Only the one in the catalog gets slots
// (R5).
func TestASecondShardOfOneNameServesNothing(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	all[0].propose(put(all[0].idIn("b"), "kept", ""))
	twin := startNodeWith(t, "b", func(n *node) { n.id = "twin"; n.bootstrap() }, all[0])
	checkExcluded(t, twin)
	if _, slots := twin.state.Shard(); len(strings.Trim(string(slots), "\x00")) > 0 {
		t.Errorf("it has slots: %x", slots)
	}
}

// A shard that has slots stops serving when a recovered group has replaced it (R5).
func TestAReplacedShardServesNothing(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	all[0].propose(put(all[0].idIn("b"), "kept", ""))
	successor := &shardIdentity{Name: "b", Cluster: "heir", Replaces: []string{all[1].state.ClusterID()}}
	must(t, all[0].shards.syncer.admitRecovered(t.Context(), successor, true))
	checkExcluded(t, all[1])

	must(t, all[1].close(t.Context()))
	all[1].open()
	if all[1].serves() {
		t.Error("it serves right after a start")
	}
}
