package fsm

import (
	"strings"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// objectOfSize returns canonical metadata of that many bytes with one key, which is one byte long.
func objectOfSize(key string, bytes int) string {
	return `{"` + key + `":"` + strings.Repeat("x", bytes-len(`{"k":""}`)) + `"}`
}

func TestTheLimitOfMetadataDependsOnTheLevel(t *testing.T) {
	put := func(metadata string) *command.Mutation {
		m := putDoc("d", text("a"))
		m.GetPutDocument().Metadata = []byte(metadata)
		return m
	}
	m := newMachineAt(t, command.LargeMetadataLevel-1)
	for _, test := range []struct {
		level          uint32
		limit          int
		ofPut, ofPatch string // the refusals, which are part of the format
	}{
		{
			command.LargeMetadataLevel - 1, 64 << 10, "metadata may have at most 65536 bytes, it has 65537",
			"the metadata patch does not give metadata within the limits of 65536 bytes and 16 levels",
		},
		{
			storage.NewestLevel, 1 << 20, "metadata may have at most 1048576 bytes, it has 1048577",
			`the metadata patch does not give metadata within the limits of 1048576 bytes and 16 levels ` +
				`for document "d"`,
		},
	} {
		refused := func(mu *command.Mutation, outcome command.Outcome, detail string) {
			t.Helper()
			if r := m.one(mutation(mu)); r.GetOutcome() != outcome || r.GetDetail() != detail {
				t.Errorf("level %d, %T: %v: %s", test.level, mu.GetOp(), r.GetOutcome(), r.GetDetail())
			}
		}
		m.one(setLevel(test.level))
		refused(put(objectOfSize("a", test.limit+1)), command.Outcome_INVALID, test.ofPut)
		m.must(put(objectOfSize("a", test.limit)))

		const patch = `{"b":1}` // it adds six bytes
		revision := m.must(put(objectOfSize("a", test.limit-5))).GetDocument().GetRevision()
		refused(patchDoc("d", "", patch), command.Outcome_INVALID, test.ofPatch)
		refused(patchFound(patch, &command.FoundDocument{Id: "d", Revision: revision}),
			command.Outcome_INVALID, test.ofPatch)
		m.must(put(objectOfSize("a", test.limit-6)), patchDoc("d", "", patch))
		if d, _ := m.document("c", "d"); len(d.Metadata) != test.limit {
			t.Errorf("level %d: the metadata has %d bytes", test.level, len(d.Metadata))
		}

		m.must(putColl(&command.PutCollection{PointIndexes: objectOfSize("a", snippet.MaxPointIndexesBytes)}))
		refused(putColl(&command.PutCollection{PointIndexes: patch}), command.Outcome_LIMIT_EXCEEDED,
			"point_indexes must stay a JSON object of at most 65536 bytes: remove some")
	}
	m.verified()
}
