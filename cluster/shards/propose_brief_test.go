package shards

import (
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

func TestARouterAsksForBriefResults(t *testing.T) {
	n := startNodes(t, Default, "s2")[0]
	doc := put(n.idIn("s2"), "text", "")
	doc.GetPutDocument().Metadata = []byte(`{"note":"` + strings.Repeat("x", 2000) + `"}`)
	n.propose(doc)
	retitle := func(title string) *command.ResultDocument {
		patch := &command.PatchDocument{Id: doc.DocumentID(), Title: &title}
		m := &command.Mutation{Collection: doc.GetCollection(), Op: &command.Mutation_PatchDocument{PatchDocument: patch}}
		r, err := n.shards.ProposeFor(t.Context(), contract.Write{Authenticated: true}, &command.Command{
			Idempotency: &command.Idempotency{Key: title}, Op: &command.Command_Mutation{Mutation: m},
		})
		must(t, err)
		return r.GetDocument()
	}
	retitle("A")
	if d := retitle("A"); d.GetTitle() != "A" || len(d.GetMetadata()) < 2000 {
		t.Errorf("the replay has the title %q and %d bytes of metadata", d.GetTitle(), len(d.GetMetadata()))
	}
	retitle("B")
	if d := retitle("A"); !d.GetHeaderOmitted() {
		t.Errorf("after a change, the replay has the title %q", d.GetTitle())
	}
}
