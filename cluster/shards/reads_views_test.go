package shards

import (
	"context"
	"errors"
	"fmt"
	"testing"
)

// A caller that has given up on a slow read never learns the view's id, so it could never release the view.
func TestNoViewIsKeptForACancelledRead(t *testing.T) {
	t.Parallel()
	n := startNode(t, Default)
	ctx, leave := context.WithCancel(t.Context())
	leave()
	if _, err := n.shards.reads.onRead(ctx, []byte(`{"collection":"c"}`)); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	n.shards.reads.views.mu.Lock()
	defer n.shards.reads.views.mu.Unlock()
	if len(n.shards.reads.views.pinned) > 0 {
		t.Errorf("%d states are kept", len(n.shards.reads.views.pinned))
	}
}

// A purge waits for old views, so those of a node that has stopped must not stay for the whole idle timeout.
func TestTheViewsOfAStoppedNodeAreClosed(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	holder, reader := all[0], all[1]
	_, err := reader.shards.conns.Call(t.Context(), holder.addr, holder.id, routeRead, []byte(`{"collection":"c"}`))
	must(t, err)
	must(t, reader.close(t.Context()))
	reader.open()
	eventually(t, "the view is closed", func() error {
		holder.shards.reads.views.mu.Lock()
		defer holder.shards.reads.views.mu.Unlock()
		if open := len(holder.shards.reads.views.pinned); open > 0 {
			return fmt.Errorf("%d are open", open)
		}
		return nil
	})
}

type nopCloser struct{}

func (nopCloser) Close() {}

func TestOneOwnerDoesNotPinAllViews(t *testing.T) {
	t.Parallel()
	vs := views{pinned: map[uint64]pinnedView{}}
	for i := range maxViews + 1 {
		if _, err := vs.put(t.Context(), 0, "busy", nopCloser{}); (err != nil) != (i == maxViews) {
			t.Fatalf("view %d: %v", i, err)
		}
	}
	id, err := vs.put(t.Context(), 0, "other", nopCloser{})
	if _, owner := vs.take(id); err != nil || owner != "other" {
		t.Errorf("another owner's view is of %q: %v", owner, err)
	}
	if vs.drop(true); len(vs.owners) > 0 {
		t.Errorf("still counted: %v", vs.owners)
	}
}
