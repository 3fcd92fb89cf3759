package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

func modelStep(step command.ModelChange_Step, generation int64, dimension uint32) *command.Mutation {
	return putColl(&command.PutCollection{ModelChange: &command.ModelChange{
		Step: step, Generation: generation, Embedder: "new", Model: "made", Dimension: dimension,
	}})
}

// setIn is setVectors for the generation in the given space. With dimension 0, the command records that the model
// refuses the texts.
func setIn(space uint32, dimension int, numbers ...uint64) *command.Mutation {
	m := setVectors(1, dimension, numbers...)
	m.GetSetVectors().Space = space
	return m
}

func dropRetired() *command.Mutation {
	drop := &command.DropVectors{CollectionId: 1, Retired: true}
	return &command.Mutation{Op: &command.Mutation_DropVectors{DropVectors: drop}}
}

// newChangingMachine returns a machine with three texts whose vectors have dimension 2. It has begun a change to a
// model of dimension 3, whose vectors go into space 2.
func newChangingMachine(t *testing.T) *machine { return beginChange(newMachine(t)) }

func beginChange(m *machine) *machine {
	m.must(putColl(&command.PutCollection{Embedder: new("old")}))
	m.must(putDoc("d", text("zero"), text("one"), text("two")), setVectors(1, 2, 0, 1, 2))
	m.must(modelStep(command.ModelChange_BEGIN, 7, 3))
	return m
}

// dimensions returns the dimension of each vector that a reader of the document "d" gets.
func (m *machine) dimensions() (all []int) {
	_, snippets := m.document("c", "d")
	for _, s := range snippets {
		all = append(all, s.Vector.Dimension())
	}
	return all
}

func (m *machine) hitsOf(dimension int) int {
	found, _ := m.search(&searchFor{Vector: vector(dimension), Limit: 100})
	return len(found.Hits)
}

func modelChangeEntries() (log [][]*command.Command) {
	log = append(log, []*command.Command{setLevel(command.GenerationsLevel)})
	for _, m := range []*command.Mutation{
		modelStep(command.ModelChange_BEGIN, 7, 3),
		putDoc("d", embedded("zero", 2), embedded("one", 2)),
		modelStep(command.ModelChange_CANCEL, 0, 0),
		modelStep(command.ModelChange_BEGIN, 7, 3),
		modelStep(command.ModelChange_SWITCH, 7, 3),
		setIn(2, 3, 0), setIn(2, 4, 1), setIn(2, 0, 1),
		modelStep(command.ModelChange_CLOSE, 7, 0),
		modelStep(command.ModelChange_SWITCH, 8, 3),
		modelStep(command.ModelChange_SWITCH, 7, 4),
		modelStep(command.ModelChange_SWITCH, 7, 3),
		setIn(0, 2, 1), dropRetired(),
	} {
		log = append(log, []*command.Command{mutation(m)})
	}
	return log
}

func TestOldVectorsServeUntilTheNewOnesAreComplete(t *testing.T) {
	testSwitchOfGenerations(t, newMachine(t))
}

func testSwitchOfGenerations(t *testing.T, m *machine) {
	beginChange(m)
	m.must(setIn(2, 3, 0, 1))
	m.expect(collectionConflict, mutation(modelStep(command.ModelChange_SWITCH, 7, 3)))
	if got := m.dimensions(); !slices.Equal(got, []int{2, 2, 2}) || m.hitsOf(2) != 3 || m.hitsOf(3) != 2 {
		t.Errorf("before the switch, readers get %v, and searches %d and %d hits", got, m.hitsOf(2), m.hitsOf(3))
	}
	m.must(setIn(2, 0, 2), modelStep(command.ModelChange_SWITCH, 7, 3))
	if late := m.must(setIn(0, 2, 2)); late.GetUpdated() != 0 {
		t.Error("a late vector of the old model was stored")
	}
	for _, when := range []string{"after the switch", "without the old vectors"} {
		m.restart()
		c := m.collection("c")
		if got := m.dimensions(); !slices.Equal(got, []int{3, 3, 0}) || m.hitsOf(3) != 2 || c.Embedded != 2 {
			t.Errorf("%s, readers get %v, and a search %d hits, in %+v", when, got, m.hitsOf(3), c)
		}
		m.verified()
		m.must(dropRetired())
	}
	if rows := strings.Count(m.dump(), "\nembeddings "); rows != 2 {
		t.Errorf("%d vectors are stored, want the 2 new ones", rows)
	}
}

func TestCancellingAChangeLeavesTheRowsAsTheyWere(t *testing.T) {
	contents := func(m *machine) []string {
		return slices.DeleteFunc(strings.Split(m.dump(), "\n"), func(row string) bool {
			return strings.HasPrefix(row, "meta")
		})
	}
	m := newChangingMachine(t)
	before := contents(m)
	m.must(setIn(2, 3, 0, 1), setIn(2, 0, 2))
	m.must(modelStep(command.ModelChange_CANCEL, 0, 0), dropRetired())
	c := m.collection("c")
	if !slices.Equal(contents(m), before) || c.Embedder != "old" || c.Changing() || c.Retiring() {
		t.Errorf("the collection is %+v, with the rows\n%s", c, m.dump())
	}
	m.expect(collectionConflict, mutation(modelStep(command.ModelChange_CANCEL, 0, 0)))
}

func TestDeletingACollectionDeletesBothGenerations(t *testing.T) {
	for _, switched := range []bool{false, true} {
		m := newChangingMachine(t)
		m.must(setIn(2, 3, 0, 1, 2))
		if switched {
			m.must(modelStep(command.ModelChange_SWITCH, 7, 3))
		}
		m.must(deleteColl())
		if dump := m.dump(); strings.Contains(dump, "embeddings") || strings.Contains(dump, `meta "v`) ||
			strings.Contains(dump, `meta "w`) {
			t.Errorf("these rows are left:\n%s", dump)
		}
	}
}

// The level rises in the middle of the change, as in an upgrade.
func TestAClientsVectorJoinsTheGenerationThatItsModelNames(t *testing.T) {
	m := beginChange(newMachineAt(t, command.GenerationsLevel))
	begin := modelStep(command.ModelChange_BEGIN, 8, 2)
	begin.GetPutCollection().ModelChange.Model = "publisher/next@sha256:0123"
	m.must(begin)
	for _, level := range []uint32{command.GenerationsLevel, command.UnidentifiedServesLevel, storage.NewestLevel} {
		m.one(setLevel(level))
		unidentifiedWaits := level < command.UnidentifiedServesLevel
		for model, waiting := range map[string]bool{
			"Made:latest": false, "next": true, "another": unidentifiedWaits, "": unidentifiedWaits,
		} {
			s := embedded(fmt.Sprint("text of ", model, level), 2)
			s.Model = model
			m.must(putDoc("own"+model, s))
			if _, got := m.document("c", "own"+model); got[0].Waiting != waiting || got[0].Embedded == waiting {
				t.Errorf("at level %d, a vector of the model %q is stored as %+v", level, model, got[0])
			}
		}
	}
	m.must(modelStep(command.ModelChange_CANCEL, 0, 0), dropRetired())
	if _, got := m.document("c", "own"); !got[0].Embedded {
		t.Error("the cancellation has deleted a client's vector")
	}
}

func TestCancellingKeepsUnnamedVectorsFromBeforeAnUpgrade(t *testing.T) {
	for name, test := range map[string]struct {
		level     uint32
		dimension int
		want      []int
	}{
		"after the upgrade":      {storage.NewestLevel, 2, []int{2, 0}},
		"in a later log":         {command.UnidentifiedServesLevel, 2, []int{2, 0}},
		"with another dimension": {storage.NewestLevel, 3, []int{0, 0}},
		"in an old log":          {command.GenerationsLevel, 2, []int{0, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachineAt(t, command.GenerationsLevel)
			m.must(putDoc("earlier", embedded("zero", 2)))
			m.must(modelStep(command.ModelChange_BEGIN, 7, uint32(test.dimension)))
			unnamed, ofNewModel := embedded("one", test.dimension), embedded("two", test.dimension)
			unnamed.Model = ""
			ofNewModel.Model = "made"
			m.must(putDoc("d", unnamed, ofNewModel))
			m.one(setLevel(test.level))
			m.must(modelStep(command.ModelChange_CANCEL, 0, 0), dropRetired())
			if got := m.dimensions(); !slices.Equal(got, test.want) {
				t.Errorf("readers get vectors of %v values, want %v", got, test.want)
			}
			if c := m.collection("c"); m.hitsOf(2) != int(c.Embedded) {
				t.Errorf("a search has %d hits in %+v", m.hitsOf(2), c)
			}
			m.verified()
		})
	}
}

func TestAClientsOldModelIsKnownWithoutARecord(t *testing.T) {
	testOldModelOfAClient(t, newMachine(t))
}

func testOldModelOfAClient(t *testing.T, m *machine) {
	m.must(putDoc("d", embedded("before", 2)), modelStep(command.ModelChange_BEGIN, 7, 2))
	m.must(putDoc("d", embedded("during", 2)))
	if _, got := m.document("c", "d"); got[0].Waiting || !got[0].Embedded {
		t.Errorf("a vector of the client's old model is stored as %+v", got[0])
	}
	// The switch doesn't wait for that snippet to get a new vector. Afterwards, its old vector must not be served as if
	// the new model had made it.
	m.must(modelStep(command.ModelChange_SWITCH, 7, 2))
	if got := m.dimensions(); got[0] != 0 {
		t.Error("a retired vector is served")
	}
}

func TestRepeatingEitherEmbedderDoesNotEndAChange(t *testing.T) {
	m := newChangingMachine(t)
	for _, put := range []*command.PutCollection{
		{Embedder: new("old"), Dimension: new(uint32(2))}, {Embedder: new("new"), Dimension: new(uint32(3))},
	} {
		if r := m.must(putColl(put)); r.GetCollection().GetEmbedder() != "new" || m.collection("c").Dimension != 2 {
			t.Errorf("after %v: %+v", put, m.collection("c"))
		}
	}
	m.must(putColl(&command.PutCollection{Embedder: new("")}))
	if c := m.collection("c"); c.Changing() || c.Embedder != "" || c.Embedded != 3 {
		t.Errorf("without an embedder: %+v", c)
	}
}

// Random writes are interleaved with the steps of several model changes. The collection's counters must always match
// its snippets, and a switch must lose no vector that it has promised to keep.
func TestGenerationsSurviveRandomWrites(t *testing.T) {
	testRandomModelWrites(t, storage.NewestLevel)
}

func TestGenerationsSurviveRandomWritesInAnOldLog(t *testing.T) {
	testenv.Long(t)
	testRandomModelWrites(t, command.GenerationsLevel)
}

// testRandomModelWrites begins at a level, and reaches the newest one halfway.
func testRandomModelWrites(t *testing.T, level uint32) {
	shared := sharedFor(t)
	rapid.Check(t, func(r *rapid.T) {
		m := machineIn(t, t.TempDir(), shared)
		m.level = level
		m.open()
		defer m.close()
		m.must(putQuota(0, 1<<30), putColl(&command.PutCollection{Embedder: new("old"), Dimension: new(uint32(2))}))
		for step := range 120 {
			if step == 60 {
				m.one(setLevel(storage.NewestLevel))
			}
			before := m.collection("c")
			for _, mu := range drawModelWrites(r, before, int64(step+1)) {
				m.one(mutation(mu))
			}
			after := m.collection("c")
			kept := before.Embedded - before.Next.Lost - before.Next.Late
			if after.Generation != before.Generation && after.Embedded < kept {
				r.Fatalf("the switch has lost vectors: %+v, then %+v", before, after)
			}
			if err := m.checkGenerations(after); err != nil {
				r.Fatalf("%v, in %+v", err, after)
			}
			if step%10 == 9 {
				m.verified()
			}
		}
	})
}

// drawModelWrites returns random mutations: a client's write, or commands that a leader might propose for the
// collection.
func drawModelWrites(r *rapid.T, c *snippet.Collection, generation int64) []*command.Mutation {
	id := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(r, "id")
	index := rapid.Uint32Range(0, 2).Draw(r, "index")
	dimension := rapid.IntRange(2, 3).Draw(r, "dimension")
	input := func() *command.SnippetInput {
		content := rapid.SampledFrom([]string{"x", "yy", "zzz", "w"}).Draw(r, "text")
		if rapid.IntRange(0, 2).Draw(r, "with a vector") > 0 {
			return text(content)
		}
		s := embedded(content, dimension)
		s.Model = rapid.SampledFrom([]string{"", "made", "m"}).Draw(r, "model")
		return s
	}
	var all, some []uint64
	for number := range c.NextSnippet {
		all = append(all, number)
		if number%3 == uint64(index) {
			some = append(some, number)
		}
	}
	next := c.Next
	switchStep := modelStep(command.ModelChange_SWITCH, next.Generation, uint32(next.Dimension))
	switch rapid.IntRange(0, 15).Draw(r, "kind") {
	case 0, 1:
		return []*command.Mutation{ownedDoc(id, "o"+id, input(), input(), input())}
	case 2:
		return []*command.Mutation{putSnip(id, index, input())}
	case 3:
		return []*command.Mutation{deleteSnip(id, index)}
	case 4:
		return []*command.Mutation{deleteDoc(id)}
	case 5:
		return []*command.Mutation{patchDoc(id, fmt.Sprint("title ", index), "")}
	case 6:
		return []*command.Mutation{embed(id, dimension, index)}
	case 7:
		return []*command.Mutation{patchSnip(&command.PatchSnippet{Id: id, Index: index, Vector: vector(dimension)})}
	case 8:
		return []*command.Mutation{setIn(c.Space, c.Dimension, some...)}
	case 9:
		return []*command.Mutation{modelStep(command.ModelChange_BEGIN, generation, uint32(dimension))}
	case 10:
		return []*command.Mutation{modelStep(command.ModelChange_CANCEL, 0, 0)}
	case 11:
		return []*command.Mutation{dropRetired()}
	case 12:
		return []*command.Mutation{switchStep}
	}
	if !c.Changing() || c.Retiring() {
		return []*command.Mutation{setIn(c.Space, c.Dimension, all...)}
	}
	refuseSome := setIn(next.Space, 0, some...)
	if rapid.Bool().Draw(r, "all") {
		return []*command.Mutation{setIn(next.Space, next.Dimension, all...), switchStep}
	}
	return []*command.Mutation{setIn(next.Space, next.Dimension, all[:len(all)/2]...), refuseSome}
}

// checkGenerations compares the counters of a collection with its snippets, and its searches with its reads.
func (m *machine) checkGenerations(c *snippet.Collection) error {
	v := m.view()
	defer v.Close()
	var want snippet.NextGeneration
	var embedded uint64
	for _, id := range []string{"a", "b", "c"} {
		d, snippets := m.document("c", id)
		for _, s := range snippets {
			row, _, err := v.WaitingVector(c, d, s.Index)
			must(m.tb, err)
			missing, err := v.WithoutVector(m.tb.Context(), c, s.Number, s.Number+1)
			must(m.tb, err)
			serves := len(missing) == 0
			if serves && s.Vector.Dimension() != c.Dimension || serves != s.Embedded {
				return fmt.Errorf("a reader gets %+v", s)
			}
			if serves {
				embedded++
			}
			if c.Changing() && row != nil {
				want.Embedded++
				if serves {
					want.Paired++
				}
				if !bytes.Equal(row, vector(c.Next.Dimension)) {
					return fmt.Errorf("the waiting vector of %+v is %v", s, row)
				}
			}
		}
	}
	if c.Embedded != embedded || c.Next.Embedded != want.Embedded || c.Next.Paired != want.Paired {
		return fmt.Errorf("the snippets have %d vectors, and %+v", embedded, want)
	}
	if c.Missing() > c.Snippets || c.Next.Lost > c.Next.Refused || c.Next.Refused+c.Next.Embedded > c.Snippets {
		return fmt.Errorf("the counters have drifted: %d are missing", c.Missing())
	}
	if hits := m.hitsOf(c.Dimension); uint64(hits) != embedded {
		return fmt.Errorf("a search finds %d of %d vectors", hits, embedded)
	}
	return nil
}
