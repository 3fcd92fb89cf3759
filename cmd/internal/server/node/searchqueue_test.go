package node

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// configuredSearchQueue returns a queue as the storage of a node makes it.
func configuredSearchQueue(t *testing.T, permits, reserve int) storage.SearchQueue {
	t.Helper()
	newQueue := new(Config).storageOptions().NewSearchQueue
	if newQueue == nil {
		t.Fatal("the node hands no queue to storage, so one owner's searches can hold up all others")
	}
	return newQueue(permits, reserve)
}

func users(ids ...string) (owners []snippet.Owner) {
	for _, id := range ids {
		owners = append(owners, snippet.Owner{Type: "user", ID: id})
	}
	return owners
}

func TestAnOwnersSearchesLeaveCPUTimeForOthers(t *testing.T) {
	q := configuredSearchQueue(t, 4, 2)
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // a search that has to wait fails
	for range 4 {
		if _, err := q.Acquire(ctx, users("busy")); err != nil {
			t.Fatal(err)
		}
	}
	ofBusy := fair.WithOwner(ctx, fair.DocumentOwner("user", "busy"))
	for _, c := range []struct {
		name   string
		ctx    context.Context
		owners []snippet.Owner
		want   error
	}{
		{"the busy owner", ctx, users("busy"), context.Canceled},
		{"another owner", ctx, users("other"), nil},
		{"the busy owner, from another shard", fair.WithOwner(ctx, fair.Node("n4")), users("busy"), context.Canceled},
		{"the busy owner's request for the whole collection", ofBusy, nil, context.Canceled},
		{"the busy owner's request for two others", ofBusy, users("a", "b"), context.Canceled},
		{"a token's request for the whole collection", fair.WithOwner(ctx, fair.Token("t")), nil, nil},
	} {
		holder, err := q.Acquire(c.ctx, c.owners)
		if !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
		if err == nil {
			q.Release(holder)
		}
	}
}

func TestOwnersTakeTurnsInScanningTheDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := configuredSearchQueue(t, 1, 0)
		began, next := make(chan string), make(chan struct{})
		for _, id := range []string{"a", "a", "a", "a", "b"} {
			go func() {
				holder, _ := q.Acquire(t.Context(), users(id))
				began <- id
				<-next
				q.Release(holder)
			}()
			synctest.Wait()
		}
		var order string
		for range 5 {
			order += <-began
			next <- struct{}{}
		}
		if order != "abaaa" {
			t.Errorf("order: %s", order)
		}
	})
}
