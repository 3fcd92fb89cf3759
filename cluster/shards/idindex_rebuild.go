package shards

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/jsontype"
	"github.com/snipdb/snipdb/cluster/status"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/atomicfile"
)

// A shard that loses data also loses id index entries of documents in other shards. Those documents are then not found
// by their ids, and the ids can be taken again. The index is rebuilt from the documents in three situations:
//
//   - A recovered or restored shard writes its missing entries before it reopens (migrator.reopenWithIDIndex), so that
//     clients never see the damage.
//   - The leader of the default shard rebuilds the whole index in the background whenever the catalog shows a new loss
//     (rebuildLoop). That covers what the first step could not do, and shards that never reopen.
//   - An operator compares the index with the documents, and may repair it (StartIDIndexCheck).

const (
	// repairConcurrency is how many suspects are examined at once. Their reads and writes are batched.
	repairConcurrency = 256
	// maxProblems bounds the problems that a check describes.
	maxProblems = 20
	// maxDeferred bounds the suspects that a closed shard remembers for after it has reopened. The others are left to
	// rebuildLoop.
	maxDeferred = 100_000
	// rebuiltSuffix is appended to Options.File, for the file with the idIndexLosses of this node's last rebuild.
	rebuiltSuffix = ".ids"
)

// idIndexLosses describes the events in a catalog after which id index entries may be missing. The index is rebuilt
// whenever the result changes, so a new reason for a rebuild only needs a case here.
func idIndexLosses(c *command.Catalog) string {
	var losses strings.Builder
	for _, shard := range c.GetShards() {
		switch {
		case !slices.Contains(liveShards(c), shard.GetName()): // it may have left without handing over its entries
			fmt.Fprintf(&losses, "%s has left\n", shard.GetName())
		case shard.GetEndIndex() != 0:
			fmt.Fprintf(&losses, "%s was recovered as %s\n", shard.GetName(), shard.GetClusterId())
		}
	}
	return losses.String()
}

// awaitsRestore reports whether all shards are being restored, and one of them is still missing.
func awaitsRestore(c *command.Catalog) bool {
	return slices.ContainsFunc(c.GetShards(), func(s *command.Shard) bool {
		return s.GetAwaitedMs() != 0 && slices.Contains(liveShards(c), s.GetName())
	})
}

// rebuildLoop runs on every node, and acts on the leader of the default shard. Each node records its own last
// rebuild, so a new leader may repeat one. That costs a scan, and needs no replicated state.
//
// A scan can miss documents that move meanwhile. So a rebuild during a migration, which may take hours, is repeated
// after it.
func (ix *idIndex) rebuildLoop(ctx context.Context) {
	file := ix.o.File + rebuiltSuffix
	recorded, _ := os.ReadFile(file) // without the file, the rebuild is repeated
	rebuilt := string(recorded)
	var partlyRebuilt string // the losses of the last rebuild, even if documents moved during it
	for ix.o.Name == Default && awaitTick(ctx, ix.o.pollInterval) {
		c := ix.catalog.current()
		losses := idIndexLosses(c)
		if losses == rebuilt {
			continue
		}
		if g, err := ix.client.servingGroup(); err != nil || !g.Leader().Self {
			continue
		}
		if awaitsRestore(c) {
			continue // the scan needs all shards
		}
		if losses == partlyRebuilt && migrating(c) {
			continue // another scan could miss documents too, until the migration has ended
		}
		if ix.checkOpen(ctx, dataShards(c)) != nil {
			contract.Pause(ctx, ix.o.orphanAfter/4)
			continue
		}
		if _, started := ix.check.begin(ix.o.NodeID, true); !started {
			continue // an operator's check is running
		}
		result := ix.runCheck(ctx, repairEntries)
		if result.Status == status.VerifyStopped {
			contract.Pause(ctx, ix.scanTimeout())
			continue
		}
		partlyRebuilt = losses
		if result.Moving {
			continue
		}
		rebuilt = losses
		if err := atomicfile.Write(file, strings.NewReader(losses), atomicfile.Options{Mode: 0o600}); err != nil {
			ix.log.Warn("can't record that the id index was rebuilt; a restart repeats the rebuild", "error", err)
		}
	}
}

// checkOpen returns an error if one of the shards is closed or doesn't respond.
func (ix *idIndex) checkOpen(ctx context.Context, shards []string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	for _, shard := range shards {
		at, err := ix.reads.fetchPosition(ctx, shard, "", contract.Linearizable)
		if err != nil {
			return err
		}
		// A closed shard reports no slots at all.
		if at.Slots == nil && at.Leaving == nil && at.Arriving == nil {
			return fmt.Errorf("shard %s was recovered or has just joined, and doesn't serve yet", shard)
		}
	}
	return nil
}

// idCheckState is this node's running or last comparison of the id index with the documents.
type idCheckState struct {
	mu     sync.Mutex // guards newest
	newest status.IDIndexCheck
}

// update changes the check, and returns a copy of it.
func (c *idCheckState) update(change func(*status.IDIndexCheck)) status.IDIndexCheck {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.newest)
	out := c.newest
	out.Problems = slices.Clone(out.Problems)
	return out
}

// begin records the start of a check, unless one is running.
func (c *idCheckState) begin(node string, rebuild bool) (now status.IDIndexCheck, started bool) {
	now = c.update(func(check *status.IDIndexCheck) {
		started = check.Status != status.VerifyRunning
		if started {
			*check = status.IDIndexCheck{
				Node: node, Status: status.VerifyRunning, Rebuild: rebuild, Started: &jsontype.Time{Time: time.Now()},
			}
		}
	})
	return now, started
}

// add counts findings.
func (c *idCheckState) add(findings []finding) {
	c.update(func(check *status.IDIndexCheck) {
		for _, f := range findings {
			if f.duplicate {
				check.Duplicates++
			} else {
				check.Missing++
			}
			if f.repaired {
				check.Repaired++
			} else if len(check.Problems) < maxProblems {
				check.Problems = append(check.Problems, f.problem)
			}
		}
	})
}

// lastCheck implements Shards.IDIndexCheck.
func (ix *idIndex) lastCheck() status.IDIndexCheck {
	return ix.check.update(func(check *status.IDIndexCheck) {
		check.Node = ix.o.NodeID
		check.Status = cmp.Or(check.Status, status.VerifyNone)
	})
}

// startCheck implements Shards.StartIDIndexCheck.
func (ix *idIndex) startCheck(repair bool) (now status.IDIndexCheck, started bool) {
	mode := reportOnly
	if repair {
		mode = repairAll
	}
	now, started = ix.check.begin(ix.o.NodeID, false)
	if started {
		ix.run(func(ctx context.Context) { ix.runCheck(ctx, mode) })
	}
	return now, started
}

// runCheck runs the check that the caller has begun, and returns its result.
func (ix *idIndex) runCheck(ctx context.Context, mode repairMode) status.IDIndexCheck {
	before := ix.catalog.current()
	var err error
	if before != nil { // a cluster without shards has no id index
		err = ix.scanAllIDs(ctx, dataShards(before), mode)
	}
	result := ix.check.update(func(check *status.IDIndexCheck) {
		check.Ended = &jsontype.Time{Time: time.Now()}
		check.Moving = migrating(before) || ix.catalog.current().GetMove() != before.GetMove()
		switch {
		case err != nil:
			check.Status = status.VerifyStopped
			check.Error = err.Error()
		case len(check.Problems) > 0:
			check.Status = status.VerifyFailed
		default:
			check.Status = status.VerifyOK
		}
	})
	switch {
	case err != nil:
		ix.log.Warn("the check of the id index did not finish", "error", err)
	case result.Status == status.VerifyFailed:
		ix.log.Error("the id index differs from the documents: see `snipctl check consistency --deep`",
			"missing", result.Missing, "duplicates", result.Duplicates, "problems", result.Problems)
	default:
		ix.log.Info("the id index matches the documents", "documents", result.Documents, "repaired", result.Repaired)
	}
	return result
}

// scanAllIDs compares all documents of the shards with the id index, and adds the findings to the running check.
func (ix *idIndex) scanAllIDs(ctx context.Context, shards []string, mode repairMode) error {
	if err := ix.retry(ctx, func(ctx context.Context) error { return ix.checkOpen(ctx, shards) }); err != nil {
		return err
	}
	collections, _, err := ix.allCollections(ctx, shards, mode != reportOnly)
	if err != nil {
		return err
	}
	scan := &idScan{
		ids: ix, throttled: true,
		visit: func(ctx context.Context, suspects []suspect) error {
			findings, err := ix.examineAll(ctx, suspects, mode)
			if err != nil { // the page is scanned again, and then has only the findings that are left
				findings = slices.DeleteFunc(findings, func(f finding) bool { return !f.repaired })
			}
			ix.check.add(findings)
			return err
		},
		pageDone: func(documents int) {
			ix.check.update(func(check *status.IDIndexCheck) { check.Documents += int64(documents) })
		},
	}
	return scan.run(ctx, shards, collections)
}

// examineAll examines suspects concurrently. It returns the findings even with an error.
func (ix *idIndex) examineAll(ctx context.Context, suspects []suspect, mode repairMode) ([]finding, error) {
	findings := make([]finding, len(suspects))
	var all errgroup.Group
	all.SetLimit(repairConcurrency)
	for i := range suspects {
		all.Go(func() error {
			found, err := ix.examine(ctx, &suspects[i], mode)
			if err == nil {
				findings[i] = found
			}
			return err
		})
	}
	err := all.Wait()
	return slices.DeleteFunc(findings, func(f finding) bool { return f.problem == "" }), err
}

// repairDeferred repairs the suspects that refill has returned, once the shard has reopened. It works in the
// background, because the caller's migration must go on.
func (ix *idIndex) repairDeferred(deferred []suspect) {
	ix.run(func(ctx context.Context) {
		for page := range slices.Chunk(deferred, repairConcurrency) {
			err := ix.retry(ctx, func(ctx context.Context) error {
				_, err := ix.examineAll(ctx, page, repairResurrected)
				return err
			})
			if err != nil {
				ix.log.Warn("some entries of the id index are repaired later", "error", err)
				return
			}
		}
	})
}

// refill writes the missing id index entries of this node's closed shard. It returns the suspects that can't be
// repaired while the shard is closed.
func (ix *idIndex) refill(ctx context.Context) (deferred []suspect, err error) {
	c := ix.catalog.current()
	// After an error, go on with the shards that have responded. The error is returned at the end.
	collections, down, err := ix.allCollections(ctx, dataShards(c), true)
	hasEntry := func(idSlot byte) bool { return targetOf(c, idSlot) == ix.o.Name }
	scan := &idScan{
		ids: ix,
		wanted: func(shard string, idSlot byte) bool {
			if slices.Contains(down, shardOf(c, idSlot)) || slices.Contains(down, targetOf(c, idSlot)) {
				return false // don't wait for that shard a second time
			}
			// The recovery can only have damaged an id whose document or entry is in this shard.
			return shard == ix.o.Name || hasEntry(idSlot) || shardOf(c, idSlot) == ix.o.Name
		},
		visit: func(ctx context.Context, suspects []suspect) error {
			// MoveHere is the only command with which a closed shard stores entries.
			missing := &command.MoveHere{}
			for _, one := range suspects {
				d := &one.doc
				entryLost := one.noEntry && one.shard != ix.o.Name && hasEntry(command.Slot(one.collection, d.ID))
				if entryLost {
					owner := &command.Owner{Type: d.Owner.Type, Id: d.Owner.ID}
					missing.IdEntries = append(missing.IdEntries, &command.IDEntry{Id: d.ID, Owner: owner})
				} else if len(deferred) < maxDeferred {
					deferred = append(deferred, one)
				}
			}
			if len(missing.IdEntries) == 0 {
				return nil
			}
			m := &command.Mutation{
				Collection: suspects[0].collection, Op: &command.Mutation_MoveHere{MoveHere: missing},
			}
			store := &command.Command{Op: &command.Command_Mutation{Mutation: m}}
			_, err := ix.client.proposeApplied(ctx, ix.o.Name, store)
			return err
		},
		pageDone: func(int) {},
	}
	up := slices.DeleteFunc(dataShards(c), func(name string) bool { return slices.Contains(down, name) })
	err = errors.Join(err, scan.run(ctx, up, collections))
	return deferred, err
}
