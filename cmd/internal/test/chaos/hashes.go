package chaos

import (
	"context"
	"fmt"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// verifyWait is the time limit for a full scan of a node's state.
const verifyWait = time.Minute

// seeHashes adds the hashes in a status.
func (r *Run) seeHashes(nodes []wire.NodeStatus) {
	var found workload.Violations
	r.mu.Lock()
	for _, n := range nodes {
		if !n.Reachable {
			continue
		}
		points := []wire.HashPoint{n.State.Hash}
		if n.State.Point != nil {
			points = append(points, *n.State.Point)
		}
		for _, p := range points {
			if p.Hash != "" { // else it has none yet
				found = append(found, r.hashes.Add(n.ID, p.Index, p)...)
			}
		}
		if n.State.Diverged != "" {
			found.Add("equal_hash", "", "%s says that it has diverged: %s", n.ID, n.State.Diverged)
		}
	}
	r.mu.Unlock()
	r.found(found...)
}

// checkHashes lets the cluster compare its states, and each node hash all its
// rows again.
func (r *Run) checkHashes() {
	const checker = "equal_hash"
	ctx, cancel := context.WithTimeout(context.Background(), verifyWait)
	defer cancel()
	for {
		answer, _, err := r.load.Admin.CheckConsistency(ctx, "")
		switch {
		case err == nil && answer.Verdict == wire.StateUnchecked && ctx.Err() == nil:
			time.Sleep(100 * time.Millisecond) // a node has not marked it yet
			continue
		case err != nil:
			r.violate(checker, "", "the states can't be compared: %v", err)
		case answer.Verdict != wire.StateAgreed:
			r.violate(checker, "", "the cluster says that its states are %s: %+v", answer.Verdict, answer.Nodes)
		}
		break
	}
	for _, n := range r.nodes {
		if err := r.verifyNode(ctx, n.URL); err != nil {
			r.violate(checker, "", "%s: %v", n.ID, err)
		}
	}
}

// verifyNode waits for a full scan of a node's state.
func (r *Run) verifyNode(ctx context.Context, url string) error {
	scan, _, err := r.load.Admin.StartVerification(ctx, url, 0)
	for err == nil && scan.Status == wire.VerifyRunning {
		select {
		case <-ctx.Done():
			return fmt.Errorf("the full scan has not ended after %v", verifyWait)
		case <-time.After(50 * time.Millisecond):
		}
		scan, _, err = r.load.Admin.Verification(ctx, url)
	}
	switch {
	case err != nil:
		return fmt.Errorf("the full scan: %w", err)
	case scan.Status != wire.VerifyOK || scan.Stored != scan.Computed:
		return fmt.Errorf("the full scan found the hash %s, %s is stored: %s %v %s",
			scan.Computed, scan.Stored, scan.Status, scan.Problems, scan.Error)
	}
	r.figures.Scanned += scan.Rows
	r.verified = max(r.verified, scan.Index)
	return nil
}
