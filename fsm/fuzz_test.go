package fsm

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

// FuzzIdempotencyRow decodes any bytes. They are refused as damaged, or mean the same when
// they are encoded and decoded again.
func FuzzIdempotencyRow(f *testing.F) {
	row, err := encodeRow([]byte("hash"), &command.Result{Outcome: command.Outcome_DONE, Detail: "x"})
	must(f, err)
	f.Add(row)
	f.Add(row[:3])
	f.Add([]byte{rowVersion, 255, 1})
	f.Fuzz(func(t *testing.T, row []byte) {
		hash, result, err := decodeRow(row)
		if err != nil {
			if !errors.Is(err, storage.ErrCorrupt) {
				t.Errorf("an error of another kind: %v", err)
			}
			return
		}
		again, err := encodeRow(hash, result)
		if err != nil {
			t.Fatalf("%x can be decoded but not encoded: %v", row, err)
		}
		hash2, result2, err := decodeRow(again)
		if err != nil || !bytes.Equal(hash, hash2) || !proto.Equal(result, result2) {
			t.Errorf("%x is decoded to %x %v, and after encoding that to %x %v, %v", row, hash, result, hash2, result2, err)
		}
	})
}

// FuzzEntry applies any entry that the codec accepts. An error would stop every node of a
// cluster for good, because the entry is in the log. Applied twice to the same state, an
// entry must have the same results. That also holds for the replay of the oldest logs.
func FuzzEntry(f *testing.F) {
	machines := []*machine{newMachine(f), newMachineAt(f, firstLevel)}
	for _, m := range machines {
		m.rules.maxSnippets = 1 << 10 // so that one entry can't take seconds
		m.f.rules = m.rules
		m.one(initCluster("cluster-1"))
		m.one(setMember("n1", "h:1"))
		m.must(ownedDoc("d", "o", embedded("a", 2), text("b")), in("other", putDoc("x", text("y"))))
		m.one(keyed("k", "r", mutation(putDoc("e", text("long")))))
	}
	for _, c := range []*command.Command{
		initCluster("cluster-2"), setMember("n2", ""), keyed("k", "r", mutation(putDoc("e"))),
		keyed("k", "s", mutation(deleteDoc("d"))),
		mutation(ownedDoc("d", "o", embedded("a", 3))), mutation(deleteDoc("d")), mutation(in("other", deleteDoc("x"))),
		mutation(patchDoc("d", "T", `{"a":{"b":null}}`)), mutation(putSnip("d", 2, text("c"))),
		mutation(deleteSnip("d", 0)),
		mutation(embed("d", 2, 0, 1)), mutation(deleteOwner("o")), mutation(deleteColl()), tick(), removeMember("n1"),
		mutation(putColl(&command.PutCollection{Dimension: proto.Uint32(3)})), setLimits(&command.RateLimit{}),
		batchOf(putDoc("p", text("1")), deleteSnip("p", 0), patchDoc("p", "T", "")),
		mutation(when(&command.Condition{}, deleteDoc("d"))),
		mutation(patchSnip(&command.PatchSnippet{Id: "d", Index: 1})),
	} {
		f.Add(entryOf(f, c))
	}
	f.Add(entryOf(f, mutation(putDoc("a")), mutation(putDoc("a")), keyed("k", "", mutation(putDoc("b")))))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, m := range machines {
			fuzzEntry(t, m, data)
		}
	})
}

// FuzzShardEntry does the same with a shard, before and after it knows its slots, and while they move.
func FuzzShardEntry(f *testing.F) {
	shards := append(shardsToFuzz(f, storage.NewestLevel), shardsToFuzz(f, storage.IDReassignmentLevel)...)
	for _, c := range shardCommands() {
		f.Add(entryOf(f, c))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, m := range shards {
			fuzzEntry(t, m, data)
		}
	})
}

// shardsToFuzz returns a shard without slots, one with slots, and one whose slots move.
func shardsToFuzz(f *testing.F, level uint32) (shards []*machine) {
	half := slices.Repeat([]byte{0x0f}, 32)
	for i := range 3 {
		m := newMachineAt(f, level)
		m.one(initCluster("cluster-1"))
		m.must(ownedDoc("d", "o", embedded("a", 2), text("b")))
		if i > 0 {
			m.one(setSlots("s0", half))
			m.must(putDoc("e", text("x")))
		}
		if i > 1 {
			m.one(prepare("j", ownedDoc("f", "o")))
			m.one(toSlots(&command.SetSlots{Shard: "s0", Slots: half, Leaving: slices.Repeat([]byte{0x05}, 32),
				Arriving: slices.Repeat([]byte{0x50}, 32), Move: 2, Version: 2}))
		}
		shards = append(shards, m)
	}
	return shards
}

// shardCommands returns commands that only shards get.
func shardCommands() (all []*command.Command) {
	owner := &command.Owner{Type: "agent", Id: "o"}
	idEntry := &command.IDEntry{Id: "d", Owner: owner, Version: 7}
	idEntries := &command.IDEntries{Collection: "c", IdEntries: []*command.IDEntry{idEntry}, Move: 2}
	moved := &command.MovedDocument{
		Document: &command.PutDocument{Id: "m", Owner: owner, CreatedMs: new(int64(t0))},
		Revision: 1 << 40, UpdatedMs: t0,
		Snippets: []*command.MovedSnippet{{Snippet: embedded("a", 2), Revision: 3}},
	}
	staged := proto.CloneOf(moved)
	staged.Staged = 1
	for _, m := range []*command.Mutation{
		{Op: &command.Mutation_MoveAway{MoveAway: &command.MoveAway{Ids: []*command.MovedID{{Id: "d", Revision: 3}}}}},
		{Op: &command.Mutation_MoveAway{MoveAway: &command.MoveAway{Ids: []*command.MovedID{{Id: "d", IdEntryVersion: 3}}}}},
		{Op: &command.Mutation_MoveHere{MoveHere: &command.MoveHere{
			Documents: []*command.MovedDocument{moved, staged}, IdEntries: idEntries.GetIdEntries(),
		}}},
		putDoc("new"), patchDoc("gone", "T", ""), deleteOwner("o"), deleteIDs("d"), deleteColl(),
		putColl(&command.PutCollection{CreatedMs: 7}),
	} {
		m.Collection = "c"
		for _, hint := range []*command.Place{
			nil, {Slot: 77, IdEntryVersion: 7, FencedVersion: 7, Move: 2, Revision: 1 << 40},
		} {
			m = proto.CloneOf(m)
			m.Place = hint
			commit := &command.Commit{
				Id:         "k",
				Operations: []*command.TxnOperation{{Mutation: m}, {Result: &command.Result{Outcome: updated}}},
				Parts:      []*command.Position{{Shard: "b", Index: 3}},
			}
			txn := &command.Command{Op: &command.Command_Commit{Commit: commit}}
			all = append(all, mutation(m), prepare("k", m), txn)
		}
	}
	parts := []*command.MovedSnippet{{Snippet: text("x")}}
	return append(all, setSlots("s0", nil), setSlots("s0", make([]byte, 32)), finish("j", false), finish("j", true),
		stageChunk(1, 0, text("x")), mutation(fromChunks(1, 1, putDoc("m"))), discardChunks(1, 9),
		&command.Command{Op: &command.Command_SetIdEntries{SetIdEntries: idEntries}},
		&command.Command{Op: &command.Command_FenceIdEntries{FenceIdEntries: idEntries}},
		&command.Command{Op: &command.Command_StageSnippets{
			StageSnippets: &command.StageSnippets{Collection: "c", Id: "m", Snippets: parts},
		}},
		&command.Command{Op: &command.Command_MoveKeys{MoveKeys: &command.MoveKeys{
			Keys: []*command.MovedKey{{Hash: make([]byte, 32), ExpiresMs: t0 * 2, Row: []byte{rowVersion, 0}}},
		}}},
		&command.Command{Op: &command.Command_Resolve{Resolve: &command.Resolve{Id: "j"}}},
		&command.Command{Op: &command.Command_Forget{Forget: &command.Forget{Ids: []string{"j"}}}},
		&command.Command{Op: &command.Command_SetCatalog{SetCatalog: &command.SetCatalog{
			Catalog: &command.Catalog{Version: 1, Shards: []*command.Shard{{Name: "default"}}},
		}}},
		&command.Command{Op: &command.Command_SetCatalog{SetCatalog: &command.SetCatalog{}}},
	)
}

func fuzzEntry(t *testing.T, m *machine, data []byte) {
	t.Helper()
	decoded, err := command.Decode(data)
	if err != nil {
		return
	}
	first, size := tryEntry(t, m, data)
	second, again := tryEntry(t, m, data)
	if len(first) != len(decoded.GetCommands()) || len(first) != len(second) || size != again {
		t.Fatalf("%d commands have %d results in a batch of %d bytes, then %d in %d",
			len(decoded.GetCommands()), len(first), size, len(second), again)
	}
	for i := range first {
		if first[i] == nil || !proto.Equal(first[i], second[i]) {
			t.Errorf("command %d: %v, then %v", i, first[i], second[i])
		}
		if _, err := encodeRow(nil, first[i]); err != nil {
			t.Errorf("the result of command %d can't be stored: %v", i, err)
		}
	}
}

// tryEntry applies an entry to a batch that is thrown away, so that the state stays the same
// for each input.
func tryEntry(t *testing.T, m *machine, data []byte) ([]*command.Result, int) {
	t.Helper()
	now := m.f.now.Load()
	db, release := m.store.DB()
	defer release()
	p := &pending{f: m.f, db: db, at: now.at, sys: now.sys}
	defer p.discard()
	results, err := p.apply(&raft.Log{Index: now.at.Index + 1, Term: now.at.Term, Type: raft.LogCommand, Data: data})
	if errors.Is(err, storage.ErrLevel) {
		t.Skip("an entry of a newer release")
	}
	must(t, err)
	return results, p.b.Bytes()
}
