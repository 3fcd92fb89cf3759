package fsm

import (
	"bytes"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
)

// A refusal is stored with its idempotency key, and so is part of the state that nodes compare. The expected texts are
// those of Go 1.26, whose Unicode tables lack the emoji.
func TestUnicodeIsStoredAlikeInRefusals(t *testing.T) {
	const tired = "\U0001fae9"
	m := newMachine(t)
	m.must(putDoc("first", text("a note")))
	for key, row := range map[string]struct {
		refused *command.Mutation
		want    string
	}{
		"an id":      {deleteDoc("é" + tired), `document "é\U0001fae9" does not exist`},
		"a bad name": {putColl(&command.PutCollection{Metric: new(tired)}), `it is "\U0001fae9"`},
	} {
		result := m.one(keyed(key, "request", mutation(row.refused)))
		if !bytes.Contains(m.idempotencyRow(key), []byte(row.want)) {
			t.Errorf("%s: the stored refusal lacks %s: %s", key, row.want, show(result))
		}
	}
}
