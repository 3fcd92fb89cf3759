package httpapi

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestTheClientsAppendCreatesItsDocumentIfAsked(t *testing.T) {
	n := startNode(t, nil)
	cl, err := client.New([]string{n.url}, client.Options{NoDiscovery: true})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ann := client.OwnedBy(&wire.Owner{Type: "user", ID: "ann"})
	bob := client.OwnedBy(&wire.Owner{Type: "user", ID: "bob"})
	create := client.CreateIfMissing([]byte(`{"thread":"t"}`))
	add := func(text string, opts ...client.WriteOption) error {
		_, _, err := cl.AppendSnippets(t.Context(), "c", "chat", wire.SnippetsInput{Content: wire.Content{text}}, opts...)
		return err
	}

	if err := add("late", ann); !client.IsNotFound(err) {
		t.Errorf("without the option: %v", err)
	}
	if err := add("late", ann, create, client.NoCreateCollection()); !client.IsNotFound(err) {
		t.Errorf("with NoCreateCollection: %v", err)
	}
	if err := add("keyed", ann, create, client.IdempotencyKey("key")); err == nil {
		t.Error("one idempotency key was accepted for several writes")
	}

	var want []string
	var writers sync.WaitGroup
	for i := range 8 {
		turn := fmt.Sprint("turn ", i)
		want = append(want, turn)
		writers.Go(func() {
			if err := add(turn, ann, create); err != nil {
				t.Errorf("%s: %v", turn, err)
			}
		})
	}
	writers.Wait()
	if err := add("turn 8", ann, client.CreateIfMissing([]byte(`{"thread":"other"}`))); err != nil {
		t.Error(err)
	}
	want = append(want, "turn 8")
	if err := add("bob's", bob, create); client.CodeOf(err) != wire.CodeOwnerConflict || client.OutcomeUnknown(err) {
		t.Errorf("with another owner's id: %v", err)
	}

	chat, _, err := cl.GetDocument(t.Context(), "c", "chat", ann)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, s := range chat.Snippets {
		got = append(got, s.Content)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) || string(chat.Metadata) != `{"thread":"t"}` {
		t.Errorf("the chat has %q and the metadata %s", got, chat.Metadata)
	}
}
