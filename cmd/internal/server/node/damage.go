package node

import (
	"context"
	"fmt"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// damageInterval is how often a node repeats a read of its database that has failed.
	damageInterval = 2 * time.Second
	// damageChecks is how often in a row that read must fail again, for the data to count as damaged.
	damageChecks = 2
	// damageStatusTimeout bounds the wait for the status of the other nodes.
	damageStatusTimeout = 5 * time.Second
)

// watchForDamage ends the process if the node can't read a part of its data any more, so that clients go to the nodes
// that can. A node on which its shard depends goes on, and only the requests for that part fail.
func (s *server) watchForDamage(ctx context.Context) {
	for failures := 0; contract.Pause(ctx, damageInterval); {
		damage := s.store.Damage()
		if damage == nil {
			failures = 0
			select {
			case <-s.shared.ReadFailed():
			case <-ctx.Done():
			}
			continue
		}
		failures++
		if failures < damageChecks {
			continue
		}
		err := fmt.Errorf("this node can't read a part of its data; see RUNBOOK.md, A disk is damaged: %w", damage)
		if s.mayLeave(ctx) {
			s.fatal(err)
		}
		if failures == damageChecks {
			s.log.Error("requests for damaged data fail", "error", err)
		}
	}
}

// mayLeave reports whether a damaged node may exit.
func (s *server) mayLeave(ctx context.Context) bool {
	// The report of a deep check is in memory only, and tells the operator more than an exit would.
	if check := s.group.Verification().Status; check == wire.VerifyRunning || check == wire.VerifyFailed {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, damageStatusTimeout)
	defer cancel()
	status, err := s.group.Status(ctx)
	return err == nil && hasQuorumWithout(status.Nodes, s.config.NodeID)
}

// hasQuorumWithout reports whether more than half of the voters are up, without counting one node. Nor does it count
// those with storage errors: if one fault strikes several nodes, each would rely on the others, and all would exit. A
// node shows its damage from the first check on, which is one damageInterval before it may exit.
func hasQuorumWithout(nodes []wire.NodeStatus, id string) bool {
	voters, up := 0, 0
	for _, n := range nodes {
		if !n.Voter {
			continue
		}
		voters++
		sound := n.Reachable && n.Storage.BackgroundErrors == 0
		if n.ID != id && sound {
			up++
		}
	}
	return up > voters/2
}
