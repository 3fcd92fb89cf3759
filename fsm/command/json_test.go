package command

import (
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/proto"
)

// Nodes send TxnState to each other with encoding/json, whose keys are the field names in command.proto. Renaming one
// of those fields would break cross-shard reads during a rolling upgrade.
func TestTxnStateKeepsItsJSONKeys(t *testing.T) {
	const released = `{"settled":1,"after":[{"shard":"b","index":2}],"waiting":["w"],"decided":["d"],"deciders":["c"]}`
	var state TxnState
	must(t, json.Unmarshal([]byte(released), &state))
	want := &TxnState{
		Settled: 1, After: []*Position{{Shard: "b", Index: 2}},
		Waiting: []string{"w"}, Decided: []string{"d"}, Deciders: []string{"c"},
	}
	if !proto.Equal(&state, want) {
		t.Errorf("decoded as %v, want %v", &state, want)
	}
	encoded, err := json.Marshal(want)
	must(t, err)
	if string(encoded) != released {
		t.Errorf("encoded as %s, want %s", encoded, released)
	}
}
