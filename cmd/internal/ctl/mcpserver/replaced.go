package mcpserver

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A model that forgets a wrong correction also deletes the true memory that it had replaced. So forget shows that
// memory one last time. It never restores it, because "forget my address" must not bring the previous address back.

// maxAlsoDeleted is how many replaced memories forget shows. The model pays for each with tokens.
const maxAlsoDeleted = 10

// replacedMemories are the direct former versions of the memories that a call is about to forget.
type replacedMemories struct {
	owner wire.OwnerCondition
	facts []wire.Fact
	// shown has each of the facts as the model gets it.
	shown map[documentKey]foundMemory
	// incomplete is set if there may be more.
	incomplete bool
}

// readReplaced reads what the memories in a request have replaced. A failure must not prevent forgetting.
func (m *memories) readReplaced(ctx context.Context, c caller, in wire.ForgetInput) replacedMemories {
	if len(in.IDs) == 0 {
		return replacedMemories{}
	}
	ids, _ := json.Marshal(in.IDs) // can't fail for strings
	request := wire.RecallInput{
		Owner: in.Owner, Filter: fmt.Appendf(nil, `{"_snipdb_replaced_by":{"$in":%s}}`, ids), History: true,
		Limit: new(maxAlsoDeleted),
	}
	found, _, err := c.client.Recall(ctx, m.collection, request, remote.Linearizable)
	if err != nil {
		return replacedMemories{incomplete: true}
	}
	isNamed := func(f wire.Fact) bool { return slices.Contains(in.IDs, f.ID) }
	replaced := replacedMemories{
		owner: in.Owner, facts: slices.DeleteFunc(found.Facts, isNamed), shown: map[documentKey]foundMemory{},
		incomplete: found.More,
	}
	for _, f := range replaced.facts {
		replaced.shown[keyOf(&f)] = m.shownWhole(ctx, c, &f)
	}
	return replaced
}

// showDeleted adds to out those of the replaced memories that forget has deleted.
func (m *memories) showDeleted(
	ctx context.Context, c caller, replaced replacedMemories, r *wire.ForgetResult, out *forgetOutput,
) {
	for _, f := range m.deletedAmong(ctx, c, replaced, r) {
		out.AlsoDeleted = append(out.AlsoDeleted, replaced.shown[keyOf(&f)])
	}
	if len(out.AlsoDeleted) > 0 {
		out.note("the memories in also_deleted had been replaced by the forgotten ones, and are gone too. " +
			"If you only meant to take back a wrong memory, remember each that is still true again, " +
			"with its tags and metadata; if the user wanted the whole subject forgotten, do nothing")
	}
	isPartial := func(deleted foundMemory) bool { return deleted.Partial }
	if slices.ContainsFunc(out.AlsoDeleted, isPartial) || len(encode(out.AlsoDeleted)) > maxResultBytes*3/4 {
		out.note(`a memory with "partial": true is cut off, and the rest of its text is gone; ` +
			"tell the user so if you remember it again")
	}
	if replaced.incomplete && r.FormerVersions > len(out.AlsoDeleted) {
		out.note("not all of the deleted memories that these had replaced could be listed")
	}
}

// deletedAmong returns the replaced memories that no longer exist. Others may be left: a user's note, the predecessor
// of a forgotten former version, or the memory of another owner who uses the same ids.
func (m *memories) deletedAmong(
	ctx context.Context, c caller, replaced replacedMemories, r *wire.ForgetResult,
) []wire.Fact {
	if len(replaced.facts) == 0 {
		return nil
	}
	var ids wire.Only[string]
	for _, f := range replaced.facts {
		ids = append(ids, f.ID)
	}
	request := wire.RecallInput{IDs: &ids, Owner: replaced.owner, History: true, MaxTextBytes: 1}
	left, _, err := c.client.Recall(ctx, m.collection, request, remote.Linearizable)
	return slices.DeleteFunc(replaced.facts, func(f wire.Fact) bool {
		if err != nil { // this is the last chance to show the text, so judge by the response
			return !slices.Contains(r.Forgotten, f.CurrentID) || slices.Contains(r.Kept, f.ID)
		}
		isSame := func(other wire.Fact) bool { return other.ID == f.ID && remote.SameOwner(other.Owner, f.Owner) }
		return slices.ContainsFunc(left.Facts, isSame)
	})
}

// withReplaced adds the replaced memories to the error of a forget that may have deleted them. A repetition of the call
// couldn't show them any more.
func (m *memories) withReplaced(err error, replaced replacedMemories) error {
	if !client.OutcomeUnknown(err) || len(replaced.facts) == 0 {
		return err
	}
	var shown []foundMemory
	for _, f := range replaced.facts {
		shown = append(shown, replaced.shown[keyOf(&f)])
	}
	list, _ := fit(searchOutput{Memories: shown}, maxResultBytes*3/4) // the rest is for err
	return fmt.Errorf("%w. It may also have deleted what these memories had replaced: %s", err, list)
}

// shownWhole is like shown, but has as much of the text as read returns. If that fails, it has the first snippet.
func (m *memories) shownWhole(ctx context.Context, c caller, f *wire.Fact) foundMemory {
	memory := m.shown(f)
	memory.Index = nil
	if !memory.Partial {
		return memory
	}
	text, next, err := m.readText(ctx, c, f, position{})
	if err == nil {
		memory.Text = text
		memory.Partial = next != ""
	}
	return memory
}
