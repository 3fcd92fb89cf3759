package shards

import (
	"context"
	"errors"
	"testing"
)

// A node that has given up, because the answer took too long, never says that it doesn't need the state any more.
func TestNoViewIsKeptForACancelledRead(t *testing.T) {
	n := startNode(t, Default)
	ctx, leave := context.WithCancel(t.Context())
	leave()
	if _, err := n.shards.onRead(ctx, []byte(`{"collection":"c"}`)); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	n.shards.views.mu.Lock()
	defer n.shards.views.mu.Unlock()
	if len(n.shards.views.kept) > 0 {
		t.Errorf("%d states are kept", len(n.shards.views.kept))
	}
}
