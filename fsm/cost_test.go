package fsm

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

const mib = 1 << 20

// newCostMachine returns the only shard of a cluster, with a collection.
func newCostMachine(t *testing.T, dimension uint32) *machine {
	m := newMachine(t)
	m.one(setSlots("s0", slices.Repeat([]byte{0xff}, slotsBytes)))
	m.must(putColl(&command.PutCollection{Dimension: &dimension}))
	return m
}

func (m *machine) cost(c *command.Command) command.Cost {
	m.tb.Helper()
	cost, err := m.f.Cost(m.tb.Context(), c, c.GetProposedMs())
	must(m.tb, err)
	return cost
}

// forDocuments returns a mutation for each of the documents d0, d1 and so on.
func forDocuments(n int, mutation func(id string) *command.Mutation) (list []*command.Mutation) {
	for i := range n {
		list = append(list, mutation(fmt.Sprint("d", i)))
	}
	return list
}

func prose(bytes int) *command.SnippetInput {
	const sentence = "we will send the offer on monday "
	return text(strings.Repeat(sentence, bytes/len(sentence)))
}

// uniqueIDs is the text that takes the most memory in the text index.
func uniqueIDs(r *rand.Rand, bytes int) *command.SnippetInput {
	var b strings.Builder
	for b.Len() < bytes {
		fmt.Fprintf(&b, "%08d ", r.IntN(1e8))
	}
	return text(b.String())
}

func times[T any](n int, item T) []T { return slices.Repeat([]T{item}, n) }

// The worst stored data. Each function stores the documents d0, d1 and so on, and returns their number.

func longTexts(m *machine) int {
	m.must(forDocuments(2, func(id string) *command.Mutation { return ownedDoc(id, "a", times(4, prose(mib))...) })...)
	return 2
}

func manySnippets(m *machine) int {
	turns := times(snippet.MaxSnippets, embedded("x", 2))
	m.must(forDocuments(2, func(id string) *command.Mutation { return ownedDoc(id, "a", turns...) })...)
	return 2
}

func longMetadata(m *machine) int {
	metadata := fmt.Appendf(nil, `{"a":%q}`, strings.Repeat("x", snippet.OldMetadataBytes-100))
	m.one(batchOf(forDocuments(100, func(id string) *command.Mutation {
		put := ownedDoc(id, "a", text("x"))
		put.GetPutDocument().Metadata = metadata
		return put
	})...))
	return 100
}

// largestText and largestList are metadata of the largest size, less the room for a short patch. The list has as many
// distinct values as fit.
func largestText() []byte {
	return fmt.Appendf(nil, `{"a":%q}`, strings.Repeat("x", snippet.MaxMetadataBytes-100))
}

func largestList() []byte {
	list := []byte(`{"a":[0`)
	for i := 1; len(list) < snippet.MaxMetadataBytes-100; i++ {
		list = fmt.Append(list, ",", i)
	}
	return append(list, "]}"...)
}

func withMetadata(put *command.Mutation, metadata []byte) *command.Mutation {
	put.GetPutDocument().Metadata = metadata
	return put
}

func largestMetadata(m *machine) int {
	const documents = 12
	metadata := largestText()
	m.must(forDocuments(documents, func(id string) *command.Mutation {
		return withMetadata(ownedDoc(id, "a", text("x")), metadata)
	})...)
	return documents
}

// manyFields stores documents with as many rows in the listings as there can be, and with the longest keys.
func manyFields(m *machine) int {
	m.one(batchOf(forDocuments(500, func(id string) *command.Mutation {
		put := ownedDoc(id, strings.Repeat("o", snippet.MaxOwnerBytes))
		put.GetPutDocument().Metadata = listOfNumbers(0)
		return put
	})...))
	return 500
}

// longNames stores the document whose deletion takes the most memory, and returns its id.
func longNames(m *machine) string {
	id := strings.Repeat("d", snippet.MaxIDBytes)
	put := ownedDoc(id, strings.Repeat("o", snippet.MaxOwnerBytes), times(snippet.MaxSnippets, embedded("x", 2))...)
	put.GetPutDocument().Owner.Type = strings.Repeat("t", snippet.MaxOwnerBytes)
	put.GetPutDocument().Metadata = listOfNumbers(0)
	m.must(put)
	return id
}

func listOfNumbers(first int) []byte {
	numbers := make([]string, snippet.MaxFieldKeys-1)
	for i := range numbers {
		numbers[i] = fmt.Sprint(first + i)
	}
	return []byte(`{"a":[` + strings.Join(numbers, ",") + `]}`)
}

func (m *machine) found(documents int) (list []*command.FoundDocument) {
	v := m.view()
	defer v.Close()
	for i := range documents {
		d, err := v.Document(m.collection("c").ID, fmt.Sprint("d", i))
		must(m.tb, err)
		list = append(list, command.Found(d))
	}
	return list
}

// stage stages a large document, and returns its put.
func (m *machine) stage(id string, chunks int, snippets ...*command.SnippetInput) *command.Mutation {
	for n := range uint32(chunks) {
		chunk := stageChunk(1, n, snippets...)
		chunk.GetStageChunk().TotalBytes = command.MaxStagedBytes
		m.one(chunk)
	}
	return fromChunks(1, uint32(chunks), putDoc(id))
}

// beginToDropVectors makes the collection's vectors stale, and returns the mutation that drops some.
func (m *machine) beginToDropVectors() *command.Mutation {
	m.must(putColl(&command.PutCollection{Embedder: new("e"), Reembed: true}))
	drop := &command.DropVectors{CollectionId: m.collection("c").ID, Dimension: 2}
	return &command.Mutation{Op: &command.Mutation_DropVectors{DropVectors: drop}}
}

// The ways in which mutations get into an entry.
type entryForm int

const (
	alone    entryForm = 1 << iota // only the first mutation
	batched                        // in a batch with an idempotency key
	grouped                        // each in a command of its own
	prepared                       // in the Prepare and the Finish of a participant
	// committed is the Commit of the commit-record shard.
	committed

	// allForms lacks committed, which differs from batched only in how the mutations are found.
	allForms = alone | batched | grouped | prepared
	// manyAtOnce is for mutations that only matter together.
	manyAtOnce = allForms &^ alone
	// inOneCommand is for several mutations of the same document.
	inOneCommand = batched | prepared
)

var formNames = map[entryForm]string{
	alone: "alone", batched: "batched", grouped: "grouped", prepared: "prepared", committed: "committed",
}

// worstCase stores the data that makes an operation most expensive, and returns the mutations.
type worstCase struct {
	op        string // its field in command.Mutation
	data      string
	dimension uint32 // 0: 2
	forms     entryForm
	mutations func(m *machine) []*command.Mutation
}

// each returns the mutations of a worstCase that changes each document of some stored data.
func each(store func(*machine) int, mutation func(id string) *command.Mutation) func(*machine) []*command.Mutation {
	return func(m *machine) []*command.Mutation { return forDocuments(store(m), mutation) }
}

func retitle(id string) *command.Mutation { return patchDoc(id, "title", "") }

var worstCases = []worstCase{
	{"patch_document", "long texts", 0, allForms | committed, each(longTexts, retitle)},
	{"patch_document", "a long title", 0, alone, func(m *machine) []*command.Mutation {
		m.must(putDoc("d", times(3000, text("x"))...))
		var title strings.Builder
		for i := 0; title.Len() < snippet.MaxTitleBytes-5; i++ {
			fmt.Fprint(&title, 100+i, " ")
		}
		return times(1, patchDoc("d", title.String(), ""))
	}},
	{"patch_document", "long vectors", 4096, alone, func(m *machine) []*command.Mutation {
		m.must(putDoc("d", times(400, embedded("x", 4096))...))
		return times(1, retitle("d"))
	}},
	{"patch_document", "a text of the same batch", 0, inOneCommand, func(m *machine) []*command.Mutation {
		list := times(1, putDoc("d", prose(mib/4)))
		for i := range 30 {
			list = append(list, patchDoc("d", fmt.Sprint("title ", i), ""))
		}
		return list
	}},
	{"patch_document", "long metadata", 0, manyAtOnce, each(longMetadata, func(id string) *command.Mutation {
		return patchDoc(id, "", `{"b":1}`)
	})},
	{"put_document", "many snippets", 0, allForms, each(manySnippets, func(id string) *command.Mutation {
		return putDoc(id, text("y"))
	})},
	{"put_document", "many fields", 0, batched, each(manyFields, func(id string) *command.Mutation {
		put := putDoc(id)
		put.GetPutDocument().Metadata = listOfNumbers(100)
		return put
	})},
	{"put_document", "long vectors and a new title", 4096, alone, func(m *machine) []*command.Mutation {
		m.must(putDoc("d", times(400, embedded("x", 4096))...))
		put := putDoc("d", times(400, text("x"))...)
		put.GetPutDocument().Title = "title"
		return times(1, put)
	}},
	{"put_document", "chunks", 0, alone, func(m *machine) []*command.Mutation {
		return times(1, m.stage("d", 8, prose(mib)))
	}},
	{"put_document", "chunks of unique ids", 0, alone, func(m *machine) []*command.Mutation {
		r := rand.New(rand.NewPCG(1, 2))
		return times(1, m.stage("d", 1, uniqueIDs(r, mib-9), uniqueIDs(r, mib-9)))
	}},
	{"delete_document", "many snippets", 0, allForms, each(manySnippets, deleteDoc)},
	{"delete_document", "long metadata", 0, batched, each(longMetadata, deleteDoc)},
	{"put_snippet", "long metadata", 0, manyAtOnce, each(longMetadata, func(id string) *command.Mutation {
		return putSnip(id, 0, text("y"))
	})},
	{"patch_snippet", "long texts", 0, inOneCommand, func(m *machine) []*command.Mutation {
		m.must(putDoc("d", text("x"), prose(mib)))
		patch := patchSnip(&command.PatchSnippet{Id: "d", Vector: vector(2)})
		return append(times(1, deleteSnip("d", 0)), times(6, patch)...)
	}},
	{"patch_snippet", "a long text in each", 0, grouped, func(m *machine) []*command.Mutation {
		m.must(forDocuments(16, func(id string) *command.Mutation { return putDoc(id, prose(mib)) })...)
		return forDocuments(16, func(id string) *command.Mutation {
			return patchSnip(&command.PatchSnippet{Id: id, Vector: vector(2)})
		})
	}},
	{"delete_snippet", "many snippets", 0, inOneCommand, func(m *machine) []*command.Mutation {
		m.must(putDoc("d", times(snippet.MaxSnippets, text("x"))...))
		return times(8, deleteSnip("d", 0))
	}},
	{"append_snippets", "long metadata", 0, manyAtOnce, each(longMetadata, func(id string) *command.Mutation {
		return appendSnips(id, text("y"))
	})},
	{"append_snippets", "expired documents", 0, grouped, func(m *machine) []*command.Mutation {
		manySnippets(m)
		expire := func(id string) *command.Mutation {
			patch := patchDoc(id, "", "")
			patch.GetPatchDocument().ExpiresMs = new(t0)
			return patch
		}
		m.must(forDocuments(2, expire)...)
		return forDocuments(2, func(id string) *command.Mutation { return appendSnips(id, text("y")) })
	}},
	{"put_embeddings", "long metadata", 0, manyAtOnce, each(longMetadata, func(id string) *command.Mutation {
		return embed(id, 2, 0)
	})},
	{"delete_owner", "many snippets", 0, alone | inOneCommand, func(m *machine) []*command.Mutation {
		manySnippets(m)
		return times(1, deleteOwner("a"))
	}},
	{"delete_owner", "behind documents that the batch has deleted", 0, batched, func(m *machine) []*command.Mutation {
		small := snippet.MaxOwnerDelete - 1
		m.one(batchOf(forDocuments(small, func(id string) *command.Mutation { return ownedDoc(id, "a") })...))
		for i := range 10 {
			m.must(ownedDoc(fmt.Sprint("z", i), "a", times(snippet.MaxSnippets, text("x"))...))
		}
		return append(forDocuments(small, deleteDoc), deleteOwner("a"))
	}},
	{"delete_document", "long names", 0, alone, func(m *machine) []*command.Mutation {
		return times(1, deleteDoc(longNames(m)))
	}},
	{"delete_documents", "many fields", 0, alone | prepared, func(m *machine) []*command.Mutation {
		return times(1, deleteFound(false, m.found(manyFields(m))...))
	}},
	{"patch_documents", "long metadata", 0, alone | prepared, func(m *machine) []*command.Mutation {
		return times(1, patchFound(`{"b":1}`, m.found(longMetadata(m))...))
	}},
	{"patch_documents", "largest metadata", 0, alone | prepared, func(m *machine) []*command.Mutation {
		return times(1, patchFound(`{"b":1}`, m.found(largestMetadata(m))...))
	}},
	{"patch_document", "largest metadata", 0, batched, each(largestMetadata, func(id string) *command.Mutation {
		return patchDoc(id, "", `{"b":1}`)
	})},
	{"patch_document", "largest metadata of short values", 0, batched, func(m *machine) []*command.Mutation {
		m.must(withMetadata(putDoc("d"), largestList()))
		return forDocuments(8, func(name string) *command.Mutation { return patchDoc("d", "", `{"`+name+`":1}`) })
	}},
	{"put_document", "largest metadata of short values", 0, alone, func(m *machine) []*command.Mutation {
		m.must(withMetadata(putDoc("d"), largestText()))
		return times(1, withMetadata(putDoc("d"), largestList()))
	}},
	{"put_document", "largest metadata", 0, batched, each(largestMetadata, func(id string) *command.Mutation {
		return putDoc(id)
	})},
	{"append_snippets", "largest metadata", 0, batched, each(largestMetadata, func(id string) *command.Mutation {
		return appendSnips(id, text("y"))
	})},
	{"delete_document", "largest metadata", 0, batched, each(largestMetadata, deleteDoc)},
	{"delete_owner", "largest metadata", 0, alone, func(m *machine) []*command.Mutation {
		largestMetadata(m)
		return times(1, deleteOwner("a"))
	}},
	{"drop_vectors", "largest metadata", 0, alone, func(m *machine) []*command.Mutation {
		largestMetadata(m)
		return times(1, m.beginToDropVectors())
	}},
	{"put_collection", "long indexes", 0, batched, func(m *machine) []*command.Mutation {
		m.must(putColl(&command.PutCollection{PointIndexes: fmt.Sprintf(`{%q:1}`, strings.Repeat("x", 60_000))}))
		return forDocuments(300, func(id string) *command.Mutation { return putDoc(id) })
	}},
	{"delete_collection", "many snippets", 0, alone, func(m *machine) []*command.Mutation {
		manySnippets(m)
		return times(1, deleteColl())
	}},
	{"set_vectors", "long metadata", 0, alone, func(m *machine) []*command.Mutation {
		numbers := make([]uint64, longMetadata(m))
		for i := range numbers {
			numbers[i] = uint64(i)
		}
		return times(1, setVectors(m.collection("c").ID, 2, numbers...))
	}},
	{"drop_vectors", "long metadata", 0, alone, func(m *machine) []*command.Mutation {
		longMetadata(m)
		return times(1, m.beginToDropVectors())
	}},
	{"move_away", "many snippets", 0, prepared, func(m *machine) []*command.Mutation {
		away := &command.MoveAway{}
		for i := range manySnippets(m) {
			d, _ := m.document("c", fmt.Sprint("d", i))
			away.Ids = append(away.Ids, movedID(m.collection("c"), d))
		}
		all := slices.Repeat([]byte{0xff}, slotsBytes)
		m.one(toSlots(&command.SetSlots{Shard: "s0", Slots: all, Leaving: all, Move: 1, Version: 1}))
		return times(1, &command.Mutation{Op: &command.Mutation_MoveAway{MoveAway: away}})
	}},
	{"move_here", "chunks", 0, committed, func(m *machine) []*command.Mutation {
		all := slices.Repeat([]byte{0xff}, slotsBytes)
		m.one(toSlots(&command.SetSlots{
			Shard: "s0", Slots: make([]byte, slotsBytes), Arriving: all, Move: 1, Version: 1,
		}))
		moved := &command.MovedDocument{Document: &command.PutDocument{Id: "d"}, Revision: 1, Staged: 8}
		for n := range moved.GetStaged() {
			chunk := &command.StageSnippets{
				Collection: "c", Id: "d", Number: n, Snippets: []*command.MovedSnippet{{Snippet: prose(mib)}},
			}
			m.one(proposed(&command.Command{Op: &command.Command_StageSnippets{StageSnippets: chunk}}))
		}
		here := &command.MoveHere{Documents: []*command.MovedDocument{moved}}
		return times(1, &command.Mutation{Op: &command.Mutation_MoveHere{MoveHere: here}})
	}},
}

// boundedOtherwise has the reason for each operation that needs no worstCase.
var boundedOtherwise = map[string]string{
	"mutation": "it is a form of each worst case",
	"batch":    "it is a form of each worst case",
	"prepare":  "it is a form of each worst case",
	"finish":   "it is a form of each worst case",
	"commit":   "it is a form of each worst case",

	"set_id_entries":   "see TestIDEntriesAreChargedForExpiredDocuments",
	"fence_id_entries": "see TestIDEntriesAreChargedForExpiredDocuments",
	"release_id":       "it writes one id index entry",
	"assign_id":        "it writes one id index entry",

	"stage_chunk":       "it stores only itself",
	"stage_snippets":    "it stores only itself, and deletes chunks one by one",
	"move_keys":         "it stores only itself",
	"discard_chunks":    "it deletes up to command.MaxStagedBytes of chunks one by one",
	"tick":              "it deletes up to command.MaxStagedBytes of chunks one by one",
	"remove_tombstones": "it deletes up to MaxRemovedTombstones small rows",
	"clear_unsettled":   "it deletes up to MaxUnsettled small rows",
	"purge":             "it shortens a page of stored results one by one, each of which an earlier entry has held",

	"init_cluster":  "it writes system rows",
	"set_member":    "it writes system rows",
	"remove_member": "it writes system rows",
	"set_limits":    "it writes system rows",
	"create_token":  "it writes system rows",
	"revoke_token":  "it writes system rows",
	"set_level":     "it writes system rows",
	"set_slots":     "it writes system rows",
	"set_catalog":   "it writes system rows",
	"resolve":       "it writes system rows",
	"forget":        "it writes system rows",
}

func TestEveryOperationHasAWorstCase(t *testing.T) {
	for _, message := range []proto.Message{&command.Command{}, &command.Mutation{}} {
		fields := message.ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
		for i := range fields.Len() {
			op := string(fields.Get(i).Name())
			hasCase := slices.ContainsFunc(worstCases, func(c worstCase) bool { return c.op == op })
			if !hasCase && boundedOtherwise[op] == "" {
				t.Errorf("%s has no worst case: count it in FSM.Cost, and add a row", op)
			}
		}
	}
}

// entries returns the entries that apply mutations in a form. The leader charges only the first.
func (f entryForm) entries(m *machine, mutations []*command.Mutation) [][]*command.Command {
	switch f {
	case alone:
		return [][]*command.Command{{keyed("k", "", mutation(mutations[0]))}}
	case batched:
		return [][]*command.Command{{keyed("k", "", batchOf(mutations...))}}
	case prepared:
		return [][]*command.Command{{prepare("t", mutations...)}, {finish("t", false)}}
	case committed:
		var operations []*command.TxnOperation
		for _, own := range batchOf(mutations...).GetBatch().GetMutations() {
			operations = append(operations, &command.TxnOperation{Mutation: own})
		}
		return [][]*command.Command{{keyed("k", "", commitTxn("t", m.index, operations...))}}
	}
	var commands []*command.Command
	for i, one := range mutations {
		commands = append(commands, keyed(fmt.Sprint("k", i), "", mutation(one)))
	}
	return [][]*command.Command{commands}
}

func liveHeap() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// held applies an entry, and returns the most memory that it has taken. While the entry runs, that is the live heap
// plus what the commit announces for its further copies, some of which are RocksDB's. Afterwards it is the heap with
// the results and the inverted texts, plus the memtables.
func (m *machine) held(commands []*command.Command) (peak int64, results []*command.Result) {
	m.search(&searchFor{Text: "x"}) // after a search, a commit inverts its texts at once
	must(m.tb, m.store.Flush())
	entry := entryOf(m.tb, commands...)
	runtime.GC() // with the collection in liveHeap, this empties the pools
	before := liveHeap()
	m.f.o.MakeRoom = func(announced int64, _ bool) { peak = max(peak, liveHeap()-before+announced) }
	m.index++
	results = m.f.Apply(logOf(m.index, m.term, entry)).([]*command.Result)
	m.f.o.MakeRoom = nil
	must(m.tb, m.fatal)
	return max(peak, liveHeap()-before+int64(m.store.Unflushed())), results
}

// An entry that takes more memory than the leader has charged may kill all nodes, and again at each restart.
func TestCostCoversEveryCommand(t *testing.T) {
	testenv.Long(t)
	// A commit announces its next 4 MiB in advance, and has buffers for the row at hand.
	const uncharged = 9 * mib
	for _, c := range worstCases {
		for form := alone; form <= committed; form <<= 1 {
			if c.forms&form == 0 {
				continue
			}
			t.Run(c.op+"/"+c.data+"/"+formNames[form], func(t *testing.T) {
				m := newCostMachine(t, max(c.dimension, 2))
				entries := form.entries(m, c.mutations(m))
				var charged command.Cost
				for _, one := range entries[0] {
					cost := m.cost(one)
					charged.Memory += cost.Memory
					charged.Work += cost.Work
				}
				for _, commands := range entries {
					held, results := m.held(commands)
					t.Logf("charged %d MiB and %v, held %d MiB", charged.Memory/mib, charged.Work, held/mib)
					if held > charged.Memory+uncharged {
						t.Error("the entry has taken more memory than was charged")
					}
					// A refusal would usually save the work, but an expired document is removed before it.
					if r := results[0]; !r.GetOutcome().Applied() && c.data != "expired documents" {
						t.Fatalf("%s: %s", r.GetOutcome(), r.GetDetail())
					}
				}
			})
		}
	}
}

// An estimate that is too high refuses or divides writes that a node can take.
func TestCostIsNotNeedlesslyHigh(t *testing.T) {
	m := newCostMachine(t, 384)
	chat := times(10, embedded(prose(500).GetContent(), 384))
	for some := range slices.Chunk(forDocuments(snippet.MaxOwnerDelete, func(id string) *command.Mutation {
		put := ownedDoc(id, "a", chat...)
		put.GetPutDocument().Metadata = fmt.Appendf(nil, `{"kind":"chat","summary":%q}`, strings.Repeat("x", 300))
		return put
	}), 100) {
		m.one(batchOf(some...))
	}
	for name, ordinary := range map[string]*command.Mutation{
		"deleting an owner":    deleteOwner("a"),
		"updating by a filter": patchFound(`{"b":1}`, m.found(snippet.MaxOwnerDelete)...),
	} {
		if cost := m.cost(mutation(ordinary)); !cost.FitsStep() {
			t.Errorf("%s with 1,000 ordinary documents costs %+v, which is more than a step", name, cost)
		}
	}

	m.must(putDoc("long", times(4, prose(mib))...))
	if cost := m.cost(mutation(retitle("long"))); cost.Memory > 5*4*mib {
		t.Errorf("a title for 4 MiB of prose costs %d MiB", cost.Memory/mib)
	}
	for name, cheap := range map[string]*command.Command{
		"an unchanged title":              mutation(patchDoc("long", "", `{"b":1}`)),
		"another owner's document":        scoped("b", retitle("long")),
		"a title after a shorter text":    batchOf(putDoc("long", text("x")), retitle("long")),
		"a title in a deleted collection": batchOf(deleteColl(), putDoc("long"), retitle("long")),
	} {
		if cost := m.cost(cheap); cost.Memory > mib/8 {
			t.Errorf("%s costs %d bytes", name, cost.Memory)
		}
	}
}

// The state machine refuses such a batch after a bounded amount of work, and its error says more than one about memory.
func TestCostEndsWhereTheStateMachineRefuses(t *testing.T) {
	m := newCostMachine(t, 2)
	m.f.rules.maxVisited = 200
	m.must(putDoc("d", times(100, text("x"))...))
	few := m.cost(batchOf(times(3, deleteSnip("d", 0))...))
	many := m.cost(batchOf(times(90, deleteSnip("d", 0))...))
	if many != few {
		t.Errorf("90 deletions cost %+v, but the state machine ends at the third: %+v", many, few)
	}
}

func TestAShortAppendStoresItsDocumentsMetadata(t *testing.T) {
	m := newCostMachine(t, 2)
	m.must(putDoc("d", text("Hello.")))
	turn := mutation(appendSnips("d", text("Hello again.")))
	if stored := m.cost(turn).Stored; stored <= 0 || stored > 2<<10 {
		t.Errorf("a turn stores %d bytes", stored)
	}
	m.must(patchDoc("d", "", `{"v":"`+strings.Repeat("x", mib/2)+`"}`))
	if stored := m.cost(turn).Stored; stored < mib/2 || stored > mib {
		t.Errorf("a turn beside half a megabyte of metadata stores %d bytes", stored)
	}
}

func TestARetryCostsOnlyItsStoredResult(t *testing.T) {
	m := newCostMachine(t, 2)
	m.must(putDoc("d", prose(mib)))
	titles := keyed("k", "titles", batchOf(retitle("d"), patchDoc("d", "another", "")))
	if cost := m.cost(titles); cost.Mandatory || cost.Memory < 2*mib {
		t.Errorf("the first attempt costs %+v", cost)
	}
	m.one(titles)
	if cost := m.cost(titles); !cost.Mandatory || cost.Memory > mib/8 {
		t.Errorf("the retry costs %+v", cost)
	}
}

// The state machine decodes the stored result before it finds that the key belongs to another request.
func TestAReusedKeyCostsItsStoredResult(t *testing.T) {
	m := newCostMachine(t, 2)
	m.must(putDoc("d", prose(mib)))
	patch := patchSnip(&command.PatchSnippet{Id: "d", Vector: vector(2)})
	m.one(keyed("k", "vectors", batchOf(patch, patch, patch)))
	if cost := m.cost(keyed("k", "another request", mutation(putDoc("e")))); cost.Memory < 3*mib {
		t.Errorf("a put with the key of a result of 3 MiB costs %+v", cost)
	}
}

// No node's limit for an entry is below a step. A document that could not be deleted would also stop the expiry.
func TestAnyDocumentIsDeletedWithinTheMemoryOfAStep(t *testing.T) {
	m := newCostMachine(t, 2)
	if cost := m.cost(keyed("k", "", mutation(deleteDoc(longNames(m))))); cost.Memory > command.StepMemory {
		t.Errorf("the deletion costs %d MiB", cost.Memory/mib)
	}
}

func TestIDEntriesAreChargedForExpiredDocuments(t *testing.T) {
	m := newCostMachine(t, 2)
	put := putDoc("d", times(2000, text("x"))...)
	put.GetPutDocument().ExpiresMs = t0 + 1
	m.must(put)
	for _, fence := range []bool{false, true} {
		before := m.cost(at(t0, idEntryCommand("d", fence)))
		after := m.cost(at(t0+1, idEntryCommand("d", fence)))
		if before.Memory > mib/8 || after.Memory < mib {
			t.Errorf("the command costs %d bytes before the document expires, and %d after", before.Memory, after.Memory)
		}
	}
}

func TestExpiryIsDividedIntoSteps(t *testing.T) {
	m := newCostMachine(t, 2)
	const documents = 5
	m.must(forDocuments(documents, func(id string) *command.Mutation {
		put := putDoc(id, times(snippet.MaxSnippets, text("x"))...)
		put.GetPutDocument().ExpiresMs = t0 + 1
		return put
	})...)
	for steps := 0; m.collection("c").Documents > 0; steps++ {
		deletion, err := m.f.Expired(t.Context(), t0+1)
		must(t, err)
		if cost := m.cost(at(t0+1, deletion)); !cost.FitsStep() || steps == documents {
			t.Fatalf("step %d costs %+v", steps, cost)
		}
		m.one(deletion)
	}
}

// A migration would otherwise stand still until the key has expired.
func TestALargeStoredResultMovesWithoutItsContents(t *testing.T) {
	s, old, next := twoShards(t)
	old.must(putDoc("d", prose(mib)))
	patch := patchSnip(&command.PatchSnippet{Id: "d", Vector: vector(2)})
	batch := keyed("k", "vectors", batchOf(patch, patch, patch))
	first := old.one(batch)
	s.moveAll(1)
	if row := next.idempotencyRow("k"); len(row) == 0 || len(row) > snippet.MaxCommandBytes {
		t.Fatalf("the row has moved with %d bytes, which is no size for a command", len(row))
	}
	again := next.one(batch)
	revision := func(r *command.Result) uint64 { return r.GetItems()[2].GetDocument().GetRevision() }
	if !again.GetReplayed() || revision(again) != revision(first) {
		t.Errorf("the retry got revision %d, want a replay of %d", revision(again), revision(first))
	}
}

func TestALargeBatchResultIsReturnedWithoutItsContents(t *testing.T) {
	m := newCostMachine(t, 2)
	m.must(putDoc("d", prose(mib/2)))
	patch := patchSnip(&command.PatchSnippet{Id: "d", Vector: vector(2)})
	for _, attempt := range []string{"first", "replayed"} {
		r := m.one(keyed("k", "", batchOf(patch, patch, patch)))
		if size := proto.Size(r); size > 1000 || r.GetItems()[2].GetDocument().GetId() != "d" {
			t.Errorf("the %s result has %d bytes", attempt, size)
		}
	}
	if row := m.idempotencyRow("k"); len(row) < mib {
		t.Errorf("the stored result has %d bytes, and so differs from that of earlier releases", len(row))
	}
}

// The router indexes the entries of such a result, and would panic without them.
func TestACutResultKeepsTheEntriesOfTheIDIndex(t *testing.T) {
	r := &command.Result{Items: []*command.Result{{
		Document:  &command.ResultDocument{Id: "d", Title: "a title"},
		IdEntries: []*command.IDEntry{{Id: "d", Version: 7}},
	}}}
	dropContents(r)
	item := r.GetItems()[0]
	if len(item.GetIdEntries()) != 1 || item.GetDocument().GetTitle() != "" {
		t.Errorf("the result is %v", item)
	}
}

func TestOnlyTheLastResultsAreKept(t *testing.T) {
	m := newMachine(t)
	m.f.o.OnlyLastResults = true
	answers := m.f.ApplyBatch([]*raft.Log{
		logOf(1, 1, entryOf(t, mutation(putDoc("a")))),
		logOf(2, 1, entryOf(t, mutation(putDoc("b")))),
		{Index: 3, Term: 1, Type: raft.LogConfiguration},
	})
	if answers[0] != nil || answers[1] == nil {
		t.Errorf("the answers are %v, want only the second", answers)
	}
}
