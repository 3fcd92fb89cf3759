package fsm

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/testenv"
)

const needsChunks = command.Outcome_CHUNKS_NEEDED

func stageChunk(id uint64, number uint32, snippets ...*command.SnippetInput) *command.Command {
	chunk := &command.StageChunk{Id: id, Number: number, TotalBytes: 1000, Snippets: snippets}
	return proposed(&command.Command{Op: &command.Command_StageChunk{StageChunk: chunk}})
}

func discardChunks(id, upToIndex uint64) *command.Command {
	discard := &command.DiscardChunks{Id: id, UpToIndex: upToIndex}
	return proposed(&command.Command{Op: &command.Command_DiscardChunks{DiscardChunks: discard}})
}

// fromChunks makes a put refer to chunks instead of its snippets.
func fromChunks(id uint64, count uint32, m *command.Mutation) *command.Mutation {
	m.GetPutDocument().Snippets, m.GetPutDocument().Staged = nil, &command.StagedChunks{Id: id, Count: count}
	return m
}

// dryRun makes a put say how large its texts are, without any chunks.
func dryRun(textBytes uint64, m *command.Mutation) *command.Mutation {
	m.GetPutDocument().Staged = &command.StagedChunks{Count: 1, TextBytes: textBytes}
	return m
}

// stagingRows returns how many chunks are stored, and whether the staging area has a row.
func (m *machine) stagingRows() (chunks int, area bool) {
	m.tb.Helper()
	v := m.view()
	defer v.Close()
	rows, err := v.SystemPrefix(chunkPrefix)
	must(m.tb, err)
	row, err := v.System(stagingKey)
	must(m.tb, err)
	return len(rows), row != nil
}

// stagingEntries is a small log with staged documents.
func stagingEntries() [][]*command.Command {
	return [][]*command.Command{
		{setLevel(command.StagingLevel), mutation(putQuota(0, 20))},
		{keyed("k1", "r", mutation(fromChunks(0, 2, ownedDoc("d", "o"))))},
		{stageChunk(7, 0, text("a"), text("b")), stageChunk(7, 0, text("a"), text("b")), stageChunk(7, 2, text("d"))},
		{keyed("k1", "r", mutation(fromChunks(7, 2, ownedDoc("d", "o"))))},
		{stageChunk(7, 1, embedded("c", 2)), stageChunk(0, 0, text("a")), stageChunk(8, 0),
			stageChunk(8, 1, text("a"))},
		{batchOf(fromChunks(7, 2, ownedDoc("d", "o")))},
		{keyed("k1", "r", mutation(fromChunks(7, 2, ownedDoc("d", "o"))))},
		{keyed("k1", "r", mutation(fromChunks(0, 2, ownedDoc("d", "o"))))},
		{stageChunk(8, 0, text("more than the quota allows")), stageChunk(9, 0, text("left behind"))},
		{keyed("k2", "r", mutation(fromChunks(8, 1, ownedDoc("d", "o"))))},
		{discardChunks(8, 0), discardChunks(8, 0)},
		{mutation(dryRun(19, ownedDoc("d", "o"))), mutation(dryRun(20, ownedDoc("d", "o")))},
		{mutation(dryRun(19, ownedDoc("e", "new"))), mutation(dryRun(20, ownedDoc("e", "new")))},
		{mutation(putQuota(1, 0))},
		{mutation(dryRun(1, ownedDoc("d", "o"))), mutation(dryRun(1, ownedDoc("e", "o")))},
	}
}

// A put that is staged in chunks has the same effect as that put in a single command, however it is split and whatever
// happens to the node meanwhile.
func TestAStagedPutIsAnOrdinaryPut(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	shared, root, run := sharedFor(t), t.TempDir(), 0
	rapid.Check(t, func(rt *rapid.T) {
		run++
		dir := filepath.Join(root, strconv.Itoa(run))
		defer os.RemoveAll(dir)
		plain, staging := machineIn(t, filepath.Join(dir, "a"), shared), machineIn(t, filepath.Join(dir, "b"), shared)
		for _, m := range []*machine{plain, staging} {
			m.rules = smallRules()
			m.open()
			defer m.close()
			m.must(putQuota(2, 40))
		}
		for range between(rt, "commands", 1, 30) {
			c := genCommand(rt, plain.index, t0)
			sent, snippets := proto.CloneOf(c), c.GetMutation().GetPutDocument().GetSnippets()
			for n, s := range snippets {
				staging.expect(command.Outcome_DONE, stageChunk(1, uint32(n), s))
				plain.one(discardChunks(1, 0)) // to keep the revisions the same
				fromChunks(1, uint32(n+1), sent.GetMutation())
			}
			if len(snippets) > 0 && between(rt, "restart", 0, 60) == 0 {
				staging.restart()
			}
			want, got := plain.one(c), staging.one(sent)
			if len(snippets) > plain.rules.maxSnippets { // a plain put is refused for that before any other reason
				if got.GetOutcome().Applied() && !got.GetReplayed() {
					rt.Fatalf("too many snippets: %s", show(got))
				}
				if !proto.Equal(got, want) && c.GetIdempotency() != nil {
					return
				}
			} else if !proto.Equal(got, want) {
				rt.Fatalf("staged: %s\nplain: %s", show(got), show(want))
			}
			if !got.GetOutcome().Applied() || got.GetReplayed() {
				plain.one(discardChunks(1, 0))
				staging.one(discardChunks(1, 0))
			}
		}
		if a, b := plain.dump(), staging.dump(); a != b {
			rt.Fatalf("the states differ:\n%s\n%s", a, b)
		}
		staging.verified()
	})
}

func TestARefusedStagedPutKeepsTheStoredVersion(t *testing.T) {
	m := newMachine(t)
	m.must(putQuota(0, 20), ownedDoc("d", "o", text("old")))
	m.apply(stageChunk(1, 0, text("the beginning fits")), stageChunk(1, 1, text("but not the end")))
	m.expect(overQuota, mutation(fromChunks(1, 2, ownedDoc("d", "o"))))
	if _, snippets := m.document("c", "d"); len(snippets) != 1 || snippets[0].Content != "old" {
		t.Errorf("after the refusal, the document has %+v", snippets)
	}
	m.must(putQuota(0, 100))
	m.expect(updated, mutation(fromChunks(1, 2, ownedDoc("d", "o"))))
	if chunks, area := m.stagingRows(); chunks != 0 || area {
		t.Errorf("after the put, %d chunks are left, and the staging area's row: %t", chunks, area)
	}
}

func TestChunksExpire(t *testing.T) {
	m := newMachine(t)
	m.apply(stageChunk(1, 0, text("abandoned")), stageChunk(2, 0, text("slow")))
	m.one(at(t0+MaxTickGapMs, tick()))
	m.apply(at(t0+StagingRetentionMs-1, tick()), stageChunk(2, 1, text("but alive")))
	m.one(at(t0+StagingRetentionMs, tick()))
	m.expect(needsChunks, mutation(fromChunks(1, 1, putDoc("d"))))
	if chunks, _ := m.stagingRows(); chunks != 2 {
		t.Errorf("%d chunks are left, want the two of the second document", chunks)
	}
	m.apply(at(t0+StagingRetentionMs+MaxTickGapMs, tick()), at(t0+2*StagingRetentionMs, tick()))
	if chunks, area := m.stagingRows(); chunks != 0 || area {
		t.Errorf("%d chunks are left, and the staging area's row: %t", chunks, area)
	}
	m.verified()
}

func TestDiscardingUpToAnIndexSparesLaterDocuments(t *testing.T) {
	m := newMachine(t)
	first := m.one(stageChunk(1, 0, text("secret"))).GetIndex()
	m.apply(stageChunk(2, 0, text("later")), stageChunk(1, 1, text("secret")))
	m.one(discardChunks(0, first))
	m.expect(needsChunks, mutation(fromChunks(1, 2, putDoc("d"))))
	m.expect(created, mutation(fromChunks(2, 1, putDoc("d"))))
	if dump := m.dump(); strings.Contains(dump, chunkPrefix) {
		t.Errorf("chunks are left:\n%s", dump)
	}
}

func TestTheStagingAreaIsBoundedAndShared(t *testing.T) {
	m := newMachine(t)
	begin := func(owner string) bool {
		c := stageChunk(m.index+1, 0, text("x"))
		c.Scope, c.GetStageChunk().TotalBytes = &command.Owner{Type: "agent", Id: owner}, MaxStagingBytes/16
		return m.one(c).GetOutcome().Applied()
	}
	greedy, others := 0, 0
	for begin("greedy") {
		greedy++
	}
	for begin(fmt.Sprint("other", others)) {
		others++
	}
	if greedy != 8 || others != 8 {
		t.Errorf("one owner has staged %d documents, and then %d other owners one each; want 8 and 8", greedy, others)
	}
	m.one(discardChunks(0, m.index))
	tooLarge := stageChunk(99, 0, text("x"))
	tooLarge.GetStageChunk().TotalBytes = command.MaxStagedBytes + 1
	m.expect(command.Outcome_INVALID, tooLarge)
	m.expect(command.Outcome_INVALID, stageChunk(99, 0, text(strings.Repeat("more than it has reserved", 50))))
}
