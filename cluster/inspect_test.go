package cluster

import (
	"strings"
	"testing"
)

// The node may have been killed before it wrote its identity file.
func TestInspectOfANodeThatHasNeverRun(t *testing.T) {
	if _, err := Inspect(t.TempDir(), 0, 0, nil, nil, nil); err == nil ||
		!strings.Contains(err.Error(), "the node has never run") {
		t.Errorf("got %v", err)
	}
}
