package shards

import (
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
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
