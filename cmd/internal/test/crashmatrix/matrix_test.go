// Package crashmatrix kills a node at every failpoint (package storage/failpoint), under load. A row of the
// matrix is a failpoint and a drive, which brings one node to that point: as a leader, in an election, or
// while it installs a snapshot. After the kill:
//
//  1. `snipdb inspect --replay` finds no problem in a copy of the node's data directory, and its state equals
//     a replay of snapshot and log, row by row.
//  2. The node starts again, and the clients go on for a while.
//  3. A new node joins and replays everything. Then the clients' history and the state of all nodes are
//     checked (package workload).
//  4. All nodes stop cleanly. They leave no temporary files, 1. holds for each of them, and replaying their
//     logs to the same index gives the same state.
//
// `make test-full` runs the rows that are marked quick, with a fixed seed. The whole matrix takes half an hour:
//
//	make crash-matrix                    every row; SEED=7 for the same moments again
//	make crash-matrix POINT=pointer      the rows whose names match the pattern
//	make crash-matrix PART=2/5           a fifth of the rows
package crashmatrix

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/storage/failpoint"
)

func TestMain(m *testing.M) { os.Exit(proctest.MainOfLongTests(m, 2)) }

// row is one line of the matrix.
type row struct {
	// point is where the node is killed: the at-th time it gets there, or, depending on the seed, one of the
	// first within times. With neither, the first time.
	point      failpoint.Name
	at, within int
	// before is where the node is killed first, if the second crash is during the recovery from the first.
	before failpoint.Name
	drive  drive
	quick  bool // in the short version as well
}

func (r row) name() string {
	parts := []string{r.drive.name}
	if r.point != "" {
		parts = []string{string(r.point), r.drive.name}
	}
	if r.before != "" {
		parts = append(parts, "after", string(r.before))
	}
	return strings.Join(parts, "-")
}

// matrix is every row, in the order of a node's life.
var matrix = []row{
	// A new cluster is formed.
	{point: failpoint.CreateFormat, drive: formFirst},
	{point: failpoint.CreateBeforeRename, drive: formFirst},
	{point: failpoint.PointerBeforeRename, drive: formFirst},
	{point: failpoint.PointerAfterRename, drive: formFirst},
	{point: failpoint.IdentityBeforeRename, within: 2, drive: formFirst},
	{point: failpoint.IdentityAfterRename, within: 2, drive: formFirst},
	{point: failpoint.IdentityBeforeRename, within: 2, drive: formSecond},
	{point: failpoint.IdentityAfterRename, within: 2, drive: formSecond},
	{point: failpoint.ClaimBefore, drive: formFirst},
	{point: failpoint.ClaimAfter, drive: formFirst},
	{point: failpoint.LogStoreBefore, drive: formFirst},
	{point: failpoint.LogStoreAfter, drive: formFirst},
	{point: failpoint.TermAfter, drive: formFirst},
	{point: failpoint.BootstrapAfter, drive: formFirst},
	{point: failpoint.VoteBetween, drive: formFirst},
	{point: failpoint.FoundingEnd, drive: formFirst},
	{point: failpoint.FoundingEnd, drive: formSecond},
	{point: failpoint.ClaimAfter, drive: formAlone},
	{point: failpoint.LogStoreBefore, drive: formAlone},
	{point: failpoint.LogStoreAfter, drive: formAlone},

	// Writes.
	{point: failpoint.RequestCommandBefore, within: 20, drive: followerUnderLoad},
	{point: failpoint.RequestCommandAfter, within: 20, drive: followerUnderLoad},
	{point: failpoint.ProposeBefore, within: 60, drive: leaderUnderLoad},
	{point: failpoint.ProposeAnswer, within: 60, drive: leaderUnderLoad},
	{point: failpoint.LogStoreBefore, within: 60, drive: leaderUnderLoad},
	{point: failpoint.LogStoreUnsynced, within: 60, drive: leaderUnderLoad},
	{point: failpoint.LogStoreAfter, within: 60, drive: leaderUnderLoad},
	{point: failpoint.LogStoreBefore, within: 60, drive: followerUnderLoad},
	{point: failpoint.LogStoreAfter, within: 60, drive: followerUnderLoad},
	{point: failpoint.CommitBefore, within: 60, drive: leaderUnderLoad},
	{point: failpoint.CommitAfter, within: 60, drive: leaderUnderLoad, quick: true},
	{point: failpoint.CommitBefore, within: 60, drive: followerUnderLoad},
	{point: failpoint.CommitAfter, within: 60, drive: followerUnderLoad},
	{point: failpoint.LogStoreAfter, within: 60, drive: aloneUnderLoad},
	{point: failpoint.CommitBefore, within: 60, drive: aloneUnderLoad},
	{point: failpoint.CommitAfter, within: 60, drive: aloneUnderLoad},
	{point: failpoint.CommitAfter, within: 60, drive: aloneTrims},
	{point: failpoint.ExpireRows, within: 60, drive: expiring},
	{point: failpoint.ApplyTick, within: 3, drive: leaderUnderLoad},
	{point: failpoint.ApplyTick, within: 3, drive: followerUnderLoad},
	{point: failpoint.TickBefore, within: 3, drive: leaderUnderLoad},
	{point: failpoint.TickAfter, within: 3, drive: leaderUnderLoad},

	// The deletion of a fact is followed by four batches for its former versions.
	{point: failpoint.FactsSettle, within: 3, drive: leaderSettles},
	{point: failpoint.FactsSettle, within: 3, drive: aloneSettles},
	{point: failpoint.FactsSettled, drive: leaderSettles},

	// A document that is larger than a log entry is staged, in six chunks or more.
	{point: failpoint.ChunkStage, within: 6, drive: leaderStages},
	{point: failpoint.ChunkStage, within: 6, drive: followerStages},
	{point: failpoint.ChunkStage, within: 6, drive: leaderStagesUpload},
	{point: failpoint.ChunksStaged, drive: leaderRoutes},
	{point: failpoint.ChunksStaged, drive: followerRoutes},
	{point: failpoint.ChunksStaged, drive: followerRoutesUpload},
	{point: failpoint.ChunksStaged, drive: followerRoutesBeyondQuota},
	{point: failpoint.ChunksAssemble, drive: leaderStages},
	{point: failpoint.ChunksAssemble, drive: leaderRoutes, quick: true},
	{point: failpoint.ChunksAssemble, drive: followerStages},
	{point: failpoint.ChunksAssemble, drive: leaderStagesUpload},
	{point: failpoint.ChunksAssemble, drive: leaderStagesBeyondQuota},

	// Elections.
	{point: failpoint.TermBefore, drive: election},
	{point: failpoint.TermAfter, drive: election},
	{point: failpoint.VoteBetween, drive: election},
	{point: failpoint.VoteBefore, drive: election},
	{point: failpoint.VoteAfter, drive: election},

	// The node takes snapshots and truncates its log.
	{point: failpoint.CheckpointBefore, within: 2, drive: leaderSnapshots},
	{point: failpoint.CheckpointAfter, within: 2, drive: leaderSnapshots},
	{point: failpoint.PersistBeforeRename, within: 2, drive: followerSnapshots},
	{point: failpoint.PersistAfterRename, within: 2, drive: followerSnapshots},
	{point: failpoint.PublishBeforeRename, within: 2, drive: leaderSnapshots},
	{point: failpoint.PublishAfterRename, within: 2, drive: leaderSnapshots},
	{point: failpoint.PublishAfterRename, within: 2, drive: aloneSnapshots},
	{point: failpoint.ReapMiddle, within: 2, drive: followerSnapshots},
	{point: failpoint.LogDeleteBefore, within: 2, drive: leaderSnapshots},
	{point: failpoint.LogDeleteAfter, within: 2, drive: leaderSnapshots},
	{point: failpoint.LogDeleteAfter, within: 2, drive: followerSnapshots},
	{point: failpoint.LogFileBefore, within: 3, drive: leaderLogFiles},
	{point: failpoint.LogFileBefore, within: 3, drive: followerLogFiles},
	{point: failpoint.LogFileAfter, within: 3, drive: leaderLogFiles},
	{point: failpoint.LogFileAfter, within: 3, drive: followerLogFiles},

	// A node at rest seals its log, takes a snapshot, and removes the sealed files.
	{point: failpoint.RestSealed, within: 2, drive: leaderRests},
	{point: failpoint.RestSealed, within: 2, drive: followerRests},
	{point: failpoint.RestSealed, within: 2, drive: aloneRests},
	{point: failpoint.LogDeleteBefore, within: 2, drive: leaderRests},
	{point: failpoint.PurgeLogFile, within: 2, drive: followerRests},

	// Segments of the full-text index are written and merged.
	{point: failpoint.WordsSegment, within: 12, drive: leaderIndexes},
	{point: failpoint.WordsSegment, within: 12, drive: followerIndexes},
	{point: failpoint.WordsInstalled, within: 12, drive: leaderIndexes},
	{point: failpoint.WordsInstalled, within: 12, drive: followerIndexes},
	{point: failpoint.WordsMerge, within: 300, drive: leaderIndexes},
	{point: failpoint.WordsMerge, within: 300, drive: followerIndexes},

	// A purge rewrites the database, replaces the snapshot, and erases the log.
	{point: failpoint.PurgeSealed, drive: leaderPurges},
	{point: failpoint.PurgeSealed, drive: followerPurges},
	{point: failpoint.PurgeCompacted, drive: leaderPurges},
	{point: failpoint.PurgeManifest, drive: followerPurges},
	{point: failpoint.PurgeLogFile, drive: leaderPurges},
	{point: failpoint.PurgeLogFile, drive: followerPurges},

	// A snapshot from the leader is installed.
	{point: failpoint.ReceiveMiddle, within: 3, drive: install},
	{point: failpoint.ReceiveFileEnd, within: 3, drive: install},
	{point: failpoint.ReceiveMiddle, within: 3, drive: installIntoWiped},
	{point: failpoint.PublishBeforeRename, drive: install},
	{point: failpoint.PublishAfterRename, drive: install},
	{point: failpoint.PublishAfterRename, drive: installIntoWiped},
	{point: failpoint.RestoreBefore, drive: install},
	{point: failpoint.RestoreMiddle, within: 3, drive: install},
	{point: failpoint.RestoreCopied, drive: install},
	{point: failpoint.InstallVerified, drive: install},
	{point: failpoint.InstallAfterRename, drive: install},
	{point: failpoint.PointerBeforeRename, drive: install},
	{point: failpoint.PointerAfterRename, drive: install},
	// The first hit is when the empty database is created.
	{point: failpoint.PointerAfterRename, at: 2, drive: installIntoWiped},
	{point: failpoint.SwapBefore, drive: install},
	{point: failpoint.SwapAfter, drive: install},
	{point: failpoint.RetireBefore, drive: install},
	{point: failpoint.RetireAfter, drive: install},
	{point: failpoint.RestoreInstalled, drive: install},
	{point: failpoint.RestoreAfter, drive: install},
	{point: failpoint.LogDeleteBefore, drive: install},
	{point: failpoint.LogDeleteAfter, drive: install},

	// The same, but then another node, which knows nothing of that snapshot, becomes the leader.
	{point: failpoint.PublishAfterRename, drive: installThenMoved, quick: true},
	{point: failpoint.RestoreBefore, drive: installThenMoved},
	{point: failpoint.RestoreMiddle, within: 3, drive: installThenMoved},
	{point: failpoint.RestoreCopied, drive: installThenMoved},
	{point: failpoint.InstallAfterRename, drive: installThenMoved},
	{point: failpoint.PointerBeforeRename, drive: installThenMoved},
	{point: failpoint.PointerAfterRename, drive: installThenMoved, quick: true},
	{point: failpoint.SwapAfter, drive: installThenMoved},
	{point: failpoint.RestoreInstalled, drive: installThenMoved},
	{point: failpoint.RestoreAfter, drive: installThenMoved},
	{point: failpoint.LogDeleteBefore, drive: installThenMoved},

	// A second crash during the recovery from the first.
	{point: failpoint.RestoreMiddle, drive: installTwice, before: failpoint.PublishAfterRename},
	{point: failpoint.PointerAfterRename, drive: installTwice, before: failpoint.RestoreBefore},
	{point: failpoint.StartupRestored, drive: installTwice, before: failpoint.PublishAfterRename},
	{point: failpoint.StartupDropped, drive: installTwice, before: failpoint.PublishAfterRename},
	{point: failpoint.SweepBefore, drive: installTwice, before: failpoint.RestoreCopied},
	{point: failpoint.SweepBefore, drive: installTwice, before: failpoint.SwapBefore},

	// A snapshot's configuration is recorded, and a lost snapshot is replaced.
	{point: failpoint.ConfigurationBeforeRename, drive: followerSnapshots},
	{point: failpoint.PublishBeforeRename, drive: lostSnapshot},

	// Nodes join and stop.
	{point: failpoint.JoinTakenIn, drive: joining},
	// The first hit is when the data directory is created.
	{point: failpoint.IdentityAfterRename, at: 2, drive: joining},
	{point: failpoint.MemberChange, drive: takingIn},
	{point: failpoint.HandOverBefore, drive: stopping},
	{point: failpoint.HandOverAfter, drive: stopping},
	{point: failpoint.CloseRaftBefore, drive: stopping},
	{point: failpoint.CloseRaftAfter, drive: stopping},
	{point: failpoint.CloseStoreBefore, drive: stopping},
	{point: failpoint.CloseStoreAfter, drive: stopping},

	// A collection switches to a new model, and its old vectors are removed.
	{point: failpoint.ModelSwitch, drive: leaderChangesModel},
	{point: failpoint.ModelSwitch, drive: followerChangesModel},
	{point: failpoint.ModelRetire, drive: leaderChangesModel},
	{point: failpoint.ModelRetire, drive: followerChangesModel},
}

var matrixTable = table{"crash-matrix", "SNIPDB_CRASH_MATRIX", matrix}

func TestEveryFailpointHasARow(t *testing.T) {
	names := map[string]bool{}
	for _, r := range matrix {
		if names[r.name()] {
			t.Errorf("duplicate row %s", r.name())
		}
		names[r.name()] = true
	}
	for _, name := range failpoint.Names() {
		if strings.HasPrefix(string(name), "txn.") || strings.HasPrefix(string(name), "part.") {
			continue // TestKillsInCrossShardTransactions of cmd/internal/test/e2e kills there
		}
		if !slices.ContainsFunc(matrix, func(r row) bool { return r.point == name }) {
			t.Errorf("no row kills at %s", name)
		}
	}
}

// A row with a misspelt failpoint would test nothing.
func TestUnknownFailpointIsAnError(t *testing.T) {
	cmd := exec.Command(proctest.Binary(t, "snipdb", "failpoints"), "serve",
		"--data-dir", t.TempDir(), "--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0")
	cmd.Env = append(os.Environ(), "SNIPDB_FAILPOINTS=log.stoer.before=kill@1")
	out, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(out), `"log.stoer.before=kill@1": there is no such failpoint`) {
		t.Errorf("the server ended with %v:\n%s", err, out)
	}
}

func TestCrashMatrix(t *testing.T) {
	matrixTable.runAll(t, run)
}
