package fsm

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

// What came with format levels 4 and 5: the logs of two shards, with the results of each entry and the rows in the
// end. The logs are in the golden files, so that a node that asks for other things changes nothing here.
func TestShardsHaveTheStateOfTheGoldenFiles(t *testing.T) {
	path := func(level, i int) string {
		return filepath.Join("testdata", fmt.Sprintf("golden-v%d-%s.txt", level, shardName(i)))
	}
	if _, err := os.Stat(path(storage.IDReassignmentLevel, 0)); *update && errors.Is(err, fs.ErrNotExist) {
		for i, m := range logsOfShards(t) {
			var b strings.Builder
			for _, l := range m.log {
				fmt.Fprintf(&b, "entry %d %x\n", l.Index, l.Data)
			}
			must(t, os.WriteFile(path(storage.IDReassignmentLevel, i), []byte(replay(t, b.String())), 0o644))
		}
	}
	for _, level := range []int{storage.ShardsLevel, storage.IDReassignmentLevel} {
		for i := range 2 {
			golden, err := os.ReadFile(path(level, i))
			must(t, err)
			sameLines(t, string(golden), replay(t, string(golden)))
		}
	}
}

// goldenNames translates protobuf names to the ones that the golden files use. Names are neither stored nor sent, so
// they can change, but a released golden file cannot.
var goldenNames = strings.NewReplacer(
	"outcome:REDIRECTED", "outcome:SIGNPOSTED",
	"outcome:ID_ENTRY_NEEDED", "outcome:SIGNPOST_NEEDED",
	" id_entries:{", " signposts:{",
	" version:", " number:",
)

// replay applies the entries of a golden file to a new state machine, and returns what the file should have.
func replay(t *testing.T, golden string) string {
	m := newMachine(t)
	var b strings.Builder
	for line := range strings.Lines(golden) {
		var index uint64
		var data string
		if _, err := fmt.Sscanf(line, "entry %d %s", &index, &data); err != nil {
			continue
		}
		b.WriteString(line)
		raw, err := hex.DecodeString(data)
		must(t, err)
		results, ok := m.f.Apply(logOf(index, 1, raw)).([]*command.Result)
		if !ok || m.fatal != nil {
			t.Fatalf("entry %d: %v", index, m.fatal)
		}
		for _, r := range results {
			fmt.Fprintln(&b, goldenNames.Replace(show(r)))
		}
	}
	now, _ := m.verified()
	fmt.Fprintf(&b, "--- rows of package fsm, in a state with hash %s\n", now.Sum)
	b.WriteString(m.ownRows())
	return b.String()
}

// logsOfShards returns two shards after all that may happen to them. Something is left of a move and a joint write.
func logsOfShards(t *testing.T) []*machine {
	slot := 0
	s := newShards(t, t.TempDir(), sharedFor(t), 2, func() int { slot++; return slot % 2 })
	t.Cleanup(s.close)
	s.mover.random = rand.New(rand.NewPCG(1, 2))
	s.answered = func(*command.Result) {}
	for _, m := range s.machines {
		m.one(initCluster("cluster of " + m.f.now.Load().sys.shard.row.GetShard()))
	}
	catalog := &command.Catalog{Version: 1, Slots: make([]byte, 256), Next: make([]byte, 256), Shards: []*command.Shard{
		{Name: "s0", ClusterId: "cluster of s0", Nodes: []*command.Member{{NodeId: "n1", RaftAddr: "h:1"}}},
		{Name: "s1", ClusterId: "cluster of s1", State: command.ShardState_ACTIVE},
	}}
	set := &command.SetCatalog{Catalog: catalog}
	s.machines[0].one(proposed(&command.Command{Op: &command.Command_SetCatalog{SetCatalog: set}}))

	large := ownedDoc("large", "o", text(strings.Repeat("a", 300)), text(strings.Repeat("b", 300)), embedded("c", 2))
	large.GetPutDocument().ExpiresMs = t0 + 5000
	all := func() (mutations []*command.Mutation) {
		for i := range 4 {
			mutations = append(mutations, putDoc(fmt.Sprint("d", i), text("x")))
		}
		return mutations
	}
	owners := []string{"o", "p", "q"}
	for i := range 6 {
		s.client(keyed(fmt.Sprint("k", i), "r", mutation(ownedDoc(fmt.Sprint("e", i), owners[i%3], embedded("a", 2)))))
	}
	for _, c := range []*command.Command{
		mutation(large),
		keyed("batch", "r", batchOf(all()...)),
		keyed("batch", "r", batchOf(all()...)),
		batchOf(append(all(), deleteDoc("nothing"))...),
		mutation(ownedDoc("e1", "o", text("taken"))),
		scoped("o", patchDoc("e1", "T", "")),
		mutation(deleteDoc("e0")), mutation(ownedDoc("e0", "q")),
		mutation(deleteOwner("p")),
		mutation(patchFound(`{"a":1}`, &command.FoundDocument{Id: "d0", Revision: 1})),
		mutation(deleteIDs("d3", "e5")),
		mutation(putColl(&command.PutCollection{Embedder: proto.String("e")})),
	} {
		s.client(c)
	}
	s.handOver("e2", "q", "o")
	for _, m := range s.machines { // a change that the old signpost has sent on its way
		m.one(mutation(placed(patchDoc("e2", "late", ""), &command.Place{Slot: uint32(agentsHome("q"))})))
	}
	s.moveAll(1)
	s.client(keyed("batch", "r", batchOf(all()...)))
	s.client(mutation(patchDoc("large", "moved", "")))

	next := *s.catalog // half of it goes back
	next.move = next.version + 1
	for i := range 128 {
		next.next[i] = 0
	}
	s.change(next)
	s.slotsAreSet()
	staged := &command.StageSnippets{Collection: "c", Id: "large", Snippets: []*command.MovedSnippet{
		{Snippet: text("a"), Revision: 4, ByEmbedder: true},
	}}
	s.machines[0].one(proposed(&command.Command{Op: &command.Command_StageSnippets{StageSnippets: staged}}))
	for i := range 4 {
		s.client(keyed(fmt.Sprint("moving ", i), "r", mutation(deleteDoc(fmt.Sprint("none", i)))))
	}
	for range 2 {
		s.recover()
		for steps := 3; len(s.machines[0].f.PreparedParts())+len(s.machines[1].f.PreparedParts()) == 0; steps++ {
			s.steps = steps // the node dies in the middle of a joint write
			s.until(func() { s.client(batchOf(all()...)) })
			s.steps = 0
			if steps > 50 {
				t.Fatal("nothing is left of any joint write")
			}
		}
	}
	s.machines[1].one(proposed(&command.Command{Op: &command.Command_InitCluster{InitCluster: &command.InitCluster{
		ClusterId: "restored", Replaces: []string{"cluster of s1"}, RestoredMs: t0, EndIndex: 7,
	}}}))
	for _, kind := range []string{
		"SetIdEntries", "FenceIdEntries", "Prepare", "Commit", "Resolve", "Finish", "Forget", "MoveKeys",
	} {
		there := func(seen string) bool { return strings.HasPrefix(seen, kind+" ") }
		if !slices.ContainsFunc(slices.Collect(maps.Keys(s.seen)), there) {
			t.Errorf("the logs have no %s: %v", kind, s.seen)
		}
	}
	return s.machines
}
