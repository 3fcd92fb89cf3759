package shards

import (
	"context"
	"testing"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ownerNotingView is a View that notes for whom a count waits.
type ownerNotingView struct {
	View
	owner fair.Owner
}

func (v *ownerNotingView) Collection(string) (*snippet.Collection, error) {
	return &snippet.Collection{}, nil
}

func (v *ownerNotingView) Count(ctx context.Context, _ uint32, _ snippet.ListQuery, _ string) (*snippet.Count, error) {
	v.owner = fair.OwnerOf(ctx)
	return &snippet.Count{}, nil
}

func TestAReadFromAnotherShardWaitsForItsClient(t *testing.T) {
	sender := fair.Node("n4")
	for queuedFor, want := range map[fair.Owner]fair.Owner{"token": "token", "": sender} {
		v := &ownerNotingView{}
		in := &readRequest{QueuedFor: queuedFor, Count: &countRequest{}}
		if err := new(readResponse).read(fair.WithOwner(t.Context(), sender), v, "b", in); err != nil {
			t.Fatal(err)
		}
		if v.owner != want {
			t.Errorf("it waits for %q, want %q", v.owner, want)
		}
	}
}
