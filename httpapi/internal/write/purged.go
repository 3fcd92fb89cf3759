package write

import (
	"cmp"
	"crypto/sha256"

	"github.com/snipdb/snipdb/fsm/command"
)

// restorePurged completes a replayed result from the repeated request. A purge removes from stored results what the
// documents no longer have. For a result that it hasn't touched, this changes nothing.
func restorePurged(r *command.Result, c *command.Command) {
	if !r.GetReplayed() || !r.GetOutcome().Applied() {
		return
	}
	results := r.GetItems()
	if c.GetBatch() == nil {
		results = []*command.Result{r}
	}
	for i, m := range mutationsOf(c) {
		if i < len(results) {
			restoreFromMutation(results[i], m, c.GetScope())
		}
	}
}

func restoreFromMutation(r *command.Result, m *command.Mutation, scope *command.Owner) {
	if c := r.GetCollection(); c != nil {
		c.Name = m.GetCollection()
	}
	if s := r.GetSnippet(); s != nil && len(s.GetContentHash()) == 0 {
		s.Content = cmp.Or(m.GetPutSnippet().GetSnippet().GetContent(), m.GetPatchSnippet().GetContent())
		if hash := sha256.Sum256([]byte(s.Content)); s.Content != "" {
			s.ContentHash = hash[:]
		}
	}
	d, put := r.GetDocument(), m.GetPutDocument()
	if d == nil {
		return
	}
	if d.Key() == "" {
		d.Collection, d.Id, d.Owner = m.GetCollection(), string(m.DocumentKey()), cmp.Or(put.GetOwner(), scope)
		if o := d.Key().Owner(); !o.IsZero() {
			d.Owner = &command.Owner{Type: o.Type, Id: o.ID}
		}
	}
	if d.Title == "" && len(d.Metadata) == 0 {
		d.Title, d.Metadata = cmp.Or(put.GetTitle(), m.GetPatchDocument().GetTitle()), put.GetMetadata()
	}
}
