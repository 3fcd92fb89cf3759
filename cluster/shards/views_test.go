package shards

import (
	"context"
	"errors"
	"testing"
)

// A caller that has given up on a slow read never learns the view's id, so it could never release the view.
func TestNoViewIsKeptForACancelledRead(t *testing.T) {
	t.Parallel()
	n := startNode(t, Default)
	ctx, leave := context.WithCancel(t.Context())
	leave()
	if _, err := n.shards.onRead(ctx, []byte(`{"collection":"c"}`)); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	n.shards.views.mu.Lock()
	defer n.shards.views.mu.Unlock()
	if len(n.shards.views.pinned) > 0 {
		t.Errorf("%d states are kept", len(n.shards.views.pinned))
	}
}
