package shards

import (
	"errors"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// These errors cross the network as text only, so their texts are part of the protocol between releases.
func TestErrorsOfReleasedNodesAreRecognized(t *testing.T) {
	for released, want := range map[string]error{
		"this needs all nodes to run the new release: finish the upgrade first": command.ErrLevel,
		"the log entry holds an unknown command: upgrade this node":             command.ErrUnknown,
		"this node has not applied the index yet":                               contract.ErrBehind,
		"this node's state is older than the read allows":                       contract.ErrTooStale,
	} {
		if !remoteSays(&peers.RemoteError{Message: released}, want) {
			t.Errorf("%q is not recognized as %q", released, want)
		}
	}
}

func TestAnOlderShardsRefusalOfAnOrderIsNoInternalError(t *testing.T) {
	const released = `order: must be one of id, created_at, updated_at, or one of them with a '-' in front, ` +
		`it is "-written_at"`
	for message, want := range map[string]bool{released: true, "the disk has failed": false} {
		err := listError(&peers.RemoteError{Code: "internal", Message: message}, "b", snippet.ByWrittenDesc)
		if refused, ok := errors.AsType[*snippet.FieldError](err); ok != want || ok && refused.Field != "order" {
			t.Errorf("%s: got %v", message, err)
		}
	}
}
