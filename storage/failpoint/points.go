package failpoint

// Name is the name of a failpoint. Each is used at exactly one place in the code.
//
// The comments say what has happened so far, and what the node does after a crash at
// this point. At none of them may an acknowledged write be lost or applied twice, nodes
// differ, or a node fail to start.
type Name string

// The Raft log (package cluster).
const (
	// Entries have arrived, and nothing is written. The leader sends them again.
	LogStoreBefore Name = "log.store.before"
	// Entries are written, and not durable yet. If this node leads, the others may have them.
	LogStoreUnsynced Name = "log.store.unsynced"
	// Entries are durable, and nobody was told. They are replayed, or truncated if they conflict.
	LogStoreAfter Name = "log.store.after"
	// The snapshot is durable, and the log not truncated yet.
	LogDeleteBefore Name = "log.delete.before"
	// The log is truncated. It must start right after the state or the snapshot.
	LogDeleteAfter Name = "log.delete.after"
)

// Term and vote (package cluster).
const (
	// A new term is not written yet.
	TermBefore Name = "term.before"
	// The new term is durable, without a vote.
	TermAfter Name = "term.after"
	// Raft has written the term of its vote, but not the candidate (hashicorp/raft #661). The node
	// must not remember a vote for an older candidate.
	VoteBetween Name = "vote.between"
	// The vote is not written yet.
	VoteBefore Name = "vote.before"
	// The vote is durable, but not sent. Only the same candidate may get it again.
	VoteAfter Name = "vote.after"
)

// Identity, bootstrap and joining (package cluster).
const (
	// configuration.json.tmp has been written but not renamed. The snapshot with that configuration hasn't begun.
	ConfigurationBeforeRename Name = "configuration.rename.before"
	// identity.json.tmp is written. The old identity counts.
	IdentityBeforeRename Name = "identity.rename.before"
	// The file is renamed, and the directory not synced.
	IdentityAfterRename Name = "identity.rename.after"
	// All founders have agreed, and the claim is not written. They are free again when it times out.
	ClaimBefore Name = "claim.before"
	// The claim is written, and Raft has no configuration. The bootstrap continues with the same cluster id.
	ClaimAfter Name = "claim.after"
	// The configuration is written, before the first election.
	BootstrapAfter Name = "bootstrap.after"
	// The first entry is applied, and the claim still in the file. The next start removes it.
	FoundingEnd Name = "founding.end"
	// The leader has added the node, which hasn't noted it. It asks again.
	JoinTakenIn Name = "join.taken_in"
)

// Leadership and writes (package cluster).
const (
	// An entry is ready, but not handed to Raft. The client gets an unknown outcome.
	ProposeBefore Name = "propose.before"
	// The entry is applied, and the client has no response. A retry with the same key gets the stored result.
	ProposeAnswer Name = "propose.answer"
	// A new leader has not proposed its Tick. The next leader does.
	TickBefore Name = "tick.before"
	// The Tick is applied.
	TickAfter Name = "tick.after"
	// A membership change is committed, but not the member's row in the state, which follows with its next announcement.
	MemberChange Name = "member.change"
	// After SIGTERM, before the leadership is transferred.
	HandOverBefore Name = "handover.before"
	// Another node leads.
	HandOverAfter Name = "handover.after"
)

// The commands of a client's request (package httpapi/internal/write). With the action error, a test fails the Nth
// command of a request that takes several.
const (
	// The command is not sent on. Earlier commands of the request may have been applied.
	RequestCommandBefore Name = "request.command.before"
	// The command has its result, which the request never learns.
	RequestCommandAfter Name = "request.command.after"
	// A write has changed a version of a fact, and a batch that settles its links comes next. The shard's leader
	// settles the rest.
	FactsSettle Name = "facts.settle.before"
	// The leader has settled links, and not cleared their changes. The next leader finds nothing left to do for them.
	FactsSettled Name = "facts.settle.after"
)

// Cross-shard transactions (package cluster/shards). These kill the coordinator.
const (
	// All participants have prepared, and there is no commit record. The transaction is aborted.
	TxnPrepared Name = "txn.prepared"
	// The commit record is written, and the client has no response. The participants resolve the transaction.
	TxnCommitted Name = "txn.committed"
	// All participants have finished. The leader of the commit-record shard forgets the commit record.
	TxnFinished Name = "txn.finished"
)

// The check at startup (package cluster).
const (
	// A snapshot is restored, and the log not dropped.
	StartupRestored Name = "startup.restored"
	// The log is dropped.
	StartupDropped Name = "startup.dropped"
)

// The state machine (package fsm).
const (
	// Entries are in the write batch, and nothing is written. They are applied again.
	CommitBefore Name = "fsm.commit.before"
	// The batch is written, but not published, and no client has a response. The entries are delivered again and skipped.
	CommitAfter Name = "fsm.commit.after"
	// A Tick is in the batch.
	ApplyTick Name = "fsm.tick"
	// Expired idempotency keys are deleted in the batch. The same ones go next time.
	ExpireRows Name = "fsm.expire"
	// Before a checkpoint.
	CheckpointBefore Name = "fsm.checkpoint.before"
	// checkpoint-N.tmp is complete, but Raft doesn't know. It is deleted at startup.
	CheckpointAfter Name = "fsm.checkpoint.after"
	// A received snapshot is visible, and the state older. It is restored at startup.
	RestoreBefore Name = "fsm.restore.before"
	// restore-N is complete, but not installed. It is deleted, and the snapshot restored again.
	RestoreCopied Name = "fsm.restore.copied"
	// The new state is in use, with the position of its last entry, which may be a few no-ops below the snapshot's.
	RestoreInstalled Name = "fsm.restore.installed"
	// The position is the snapshot's.
	RestoreAfter Name = "fsm.restore.after"
)

// Cross-shard transactions in the state machine (package fsm). Nothing of the entry is written yet, so it is applied
// again.
const (
	// A prepared part is about to be stored.
	PartPrepare Name = "part.prepare"
	// The commit-record shard has run its mutations.
	PartCommit Name = "part.commit"
	// The part's changes are in the batch, and its locks are released.
	PartFinish Name = "part.finish"
)

// Staging a large document (packages fsm and cluster/shards). Readers see the old version or the new one.
const (
	// A chunk is in the write batch, and nothing is written. Its entry is applied again.
	ChunkStage Name = "chunk.stage"
	// The router has staged all chunks, and not proposed the put. The chunks expire.
	ChunksStaged Name = "chunks.staged"
	// The put has read its chunks, and nothing is written. Its entry is applied again.
	ChunksAssemble Name = "chunks.assemble"
)

// A change of a collection's model (package fsm). At these points the log entry's write batch isn't committed yet, so
// after a crash the entry is applied again.
const (
	// The write batch contains the switch: the new vectors serve, and the old ones are retired.
	ModelSwitch Name = "model.switch"
	// The write batch contains the deletion of some retired vectors.
	ModelRetire Name = "model.retire"
)

// The snapshot store (package fsm/snapshot). Directories ending in .tmp are deleted at startup.
const (
	// The checkpoint is synced, under its own name.
	PersistBeforeRename Name = "persist.rename.before"
	// The checkpoint is in a .tmp directory.
	PersistAfterRename Name = "persist.rename.after"
	// meta.json is synced, and the directory still .tmp.
	PublishBeforeRename Name = "publish.rename.before"
	// The snapshot is visible, and its name not synced.
	PublishAfterRename Name = "publish.rename.after"
	// The old snapshot is renamed to .tmp, and not deleted.
	ReapMiddle Name = "reap.middle"
	// A file of a received snapshot is written in part. The leader sends the snapshot again.
	ReceiveMiddle Name = "receive.middle"
	// One file is synced, and others are missing.
	ReceiveFileEnd Name = "receive.file_end"
	// Some files are linked into restore-N.
	RestoreMiddle Name = "restore.copy.middle"
)

// The Raft log begins its next file (cluster/raftlog).
const (
	// The oldest file, which has no entries any more, is closed and will be renamed.
	LogFileBefore Name = "log.file.before"
	// The file has its name, perhaps not on stable storage, and may contain old entries. None may come back.
	LogFileAfter Name = "log.file.after"
)

// The database (package storage). CURRENT_DB names the one in use; all others are deleted at startup.
const (
	// RocksDB has made its files, and the format row is missing. The database may be created again.
	CreateFormat Name = "db.create.format"
	// The first database is complete, under its temporary name. It is deleted, and created again.
	CreateBeforeRename Name = "db.create.rename.before"
	// The new database is verified, under its temporary name.
	InstallVerified Name = "install.verified"
	// It has its final name, and CURRENT_DB names the old one.
	InstallAfterRename Name = "install.rename.after"
	// CURRENT_DB.tmp is synced. The old database counts.
	PointerBeforeRename Name = "pointer.rename.before"
	// CURRENT_DB names the new one, and the directory is not synced.
	PointerAfterRename Name = "pointer.rename.after"
	// A segment of the text index is written, and no record names it. It is deleted, and the texts indexed again.
	WordsSegment Name = "words.segment.after"
	// The record names the segment, and searches don't use it yet.
	WordsInstalled Name = "words.install.after"
	// A merged segment is written in part. The old ones count.
	WordsMerge Name = "words.merge.middle"
	// CURRENT_DB is synced, and the process uses the old database.
	SwapBefore Name = "swap.before"
	// The process uses the new database.
	SwapAfter Name = "swap.after"
	// The old database is closed, and not deleted.
	RetireBefore Name = "retire.delete.before"
	// The old database is deleted.
	RetireAfter Name = "retire.delete.after"
	// A start has found leftovers, and not deleted them.
	SweepBefore Name = "sweep.before"
)

// A purge (packages storage and cluster/raftlog). After a crash, the node begins its part again.
const (
	// The deleted rows are compacted away, and the files not yet rewritten.
	PurgeCompacted Name = "purge.compacted"
	// The MANIFEST is full, and a table file has a tombstone for a key that no row has.
	PurgeManifest Name = "purge.manifest"
	// The Raft log has begun an empty file.
	PurgeSealed Name = "purge.log.sealed"
	// Some of the log's sealed files are removed, and the directory is not synced. A node at rest gets here too.
	PurgeLogFile Name = "purge.log.file"
)

// A node at rest frees disk space (package cluster).
const (
	// The Raft log has begun an empty file, and the snapshot is not taken. The next rest seals the log again.
	RestSealed Name = "rest.log.sealed"
)

// Shutdown (packages cluster and cmd/internal/server/node).
const (
	// Writes are drained, and Raft is running.
	CloseRaftBefore Name = "close.raft.before"
	// Raft has stopped, and the stores are open.
	CloseRaftAfter Name = "close.raft.after"
	// The state's database is not flushed. RocksDB replays its log.
	CloseStoreBefore Name = "close.store.before"
	// Everything is closed, and the lock of the data directory held.
	CloseStoreAfter Name = "close.store.after"
)

// Values that tests change, as in "fsm.expire.max_rows=set(1500)".
const (
	// Idempotency keys to keep.
	ExpireMaxRows Name = "fsm.expire.max_rows"
	// Size of the Raft log's files. Only a log with several has some to use again.
	LogFileBytes Name = "log.file_bytes"
	// The time between two checks for a snapshot that the log's growth doesn't cause, in nanoseconds.
	UpkeepInterval Name = "upkeep.interval_ns"
	// The least space that a node at rest frees, in bytes.
	RestWaste Name = "rest.waste_bytes"
	// Snippets in a segment of the text index.
	WordsSnippets Name = "words.segment_snippets"
	// Operations in one batch that changes the versions of a fact, from 1 to 1,000.
	FactOperations Name = "facts.batch_operations"
	// How far the node's wall clock is ahead, in milliseconds.
	ClockOffset Name = "clock.offset_ms"
	// How much too fast the wall clock runs, in parts per million.
	ClockDrift Name = "clock.drift_ppm"
)

// Values that are thresholds of writes. TestTwoShardsRespondLikeOne lowers them, so that small requests cross them.
const (
	// The work of a step, in nanoseconds.
	StepWork Name = "step.work_ns"
	// The time before a request's deadline at which it begins no further step, in nanoseconds.
	StepMargin Name = "step.margin_ns"
	// The memory above which the leader refuses a command, in bytes.
	EntryMemory Name = "entry.memory_bytes"
	// Documents that one request finds by filter or owner, and that one log entry deletes.
	FoundDocuments Name = "found.documents"
	// The size above which a batch's result loses its contents.
	BatchResultBytes Name = "batch.result_bytes"
	// Documents in one batch of an upload.
	UploadDocuments Name = "upload.batch_documents"
	// Points in one command of Qdrant's API.
	QdrantPoints Name = "qdrant.batch_points"
	// The size above which a put is staged in chunks.
	StagedAbove Name = "staging.above_bytes"
	// Writes of collections that a database remembers for the embedder.
	ChangedNames Name = "changed.names"
)

// kind is what a failpoint can do.
type kind int

const (
	// plain failpoints can kill and sleep; their function is Hit.
	plain kind = iota
	// fallible failpoints can also return an error; their function is Error.
	fallible
	// value failpoints replace a number; their function is Value.
	value
)

// points is the registry of all failpoints.
var points = map[Name]kind{
	LogStoreBefore: fallible, LogStoreUnsynced: plain, LogStoreAfter: plain, LogDeleteBefore: plain, LogDeleteAfter: plain,
	TermBefore: plain, TermAfter: plain, VoteBetween: plain, VoteBefore: fallible, VoteAfter: plain,
	IdentityBeforeRename: plain, IdentityAfterRename: plain, ClaimBefore: plain, ClaimAfter: plain,
	BootstrapAfter: plain, FoundingEnd: plain, JoinTakenIn: plain,
	ProposeBefore: plain, ProposeAnswer: plain, TickBefore: plain, TickAfter: plain,
	MemberChange: plain, HandOverBefore: plain, HandOverAfter: plain,
	RequestCommandBefore: fallible, RequestCommandAfter: fallible, FactsSettle: plain, FactsSettled: plain,
	StartupRestored: plain, StartupDropped: plain, ConfigurationBeforeRename: plain,
	TxnPrepared: plain, TxnCommitted: plain, TxnFinished: plain,
	PartPrepare: plain, PartCommit: plain, PartFinish: plain,
	ChunkStage: plain, ChunksStaged: plain, ChunksAssemble: plain,
	ModelSwitch: plain, ModelRetire: plain,
	CommitBefore: fallible, CommitAfter: plain, ApplyTick: plain, ExpireRows: plain,
	CheckpointBefore: fallible, CheckpointAfter: plain,
	RestoreBefore: plain, RestoreCopied: plain, RestoreInstalled: plain, RestoreAfter: plain,
	PersistBeforeRename: plain, PersistAfterRename: plain,
	PublishBeforeRename: fallible, PublishAfterRename: plain,
	ReapMiddle: plain, ReceiveMiddle: plain, ReceiveFileEnd: plain, RestoreMiddle: fallible,
	CreateFormat: plain, CreateBeforeRename: plain, InstallVerified: plain, InstallAfterRename: plain,
	PointerBeforeRename: fallible, PointerAfterRename: plain,
	WordsSegment: plain, WordsInstalled: plain, WordsMerge: plain, SwapBefore: plain, SwapAfter: plain,
	RetireBefore: plain, RetireAfter: plain, SweepBefore: plain,
	LogFileBefore: plain, LogFileAfter: plain,
	PurgeCompacted: plain, PurgeManifest: plain, PurgeSealed: plain, PurgeLogFile: plain,
	RestSealed: plain, RestWaste: value, UpkeepInterval: value,
	CloseRaftBefore: plain, CloseRaftAfter: plain, CloseStoreBefore: plain, CloseStoreAfter: plain,
	ExpireMaxRows: value, LogFileBytes: value, WordsSnippets: value, ClockOffset: value, ClockDrift: value,
	StepWork: value, StepMargin: value, EntryMemory: value, FoundDocuments: value, BatchResultBytes: value,
	UploadDocuments: value, QdrantPoints: value, StagedAbove: value,
	FactOperations: value, ChangedNames: value,
}

// Names returns all failpoints except values, in no particular order.
func Names() []Name {
	var names []Name
	for name, k := range points {
		if k != value {
			names = append(names, name)
		}
	}
	return names
}
