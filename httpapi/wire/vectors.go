package wire

import "fmt"

// The values of a snippet's embedded_by.
const (
	EmbeddedByEmbedder = "embedder"
	EmbeddedByClient   = "client"
)

// VectorReport counts the vectors of a write that a collection with an embedder could not simply take.
type VectorReport struct {
	// Reembedded is how many vectors of an embedder were left out, so that the collection's embedder makes them.
	Reembedded int `json:"reembedded,omitempty"`
	// OtherModel is how many vectors of an export were stored as a client's although they name another model than the
	// embedder's. An export without embedded_by doesn't say whether they can be made again.
	OtherModel int `json:"other_model,omitempty"`
	// Unidentified is how many vectors were sent during a model change and could be from either the old or the new
	// model.
	Unidentified int `json:"unidentified,omitempty"`
}

// Add adds the counts of another write.
func (r *VectorReport) Add(more VectorReport) {
	r.Reembedded += more.Reembedded
	r.OtherModel += more.OtherModel
	r.Unidentified += more.Unidentified
}

// Explain returns a sentence for each count that is not 0.
func (r VectorReport) Explain() (notes []string) {
	if r.Reembedded > 0 {
		notes = append(notes, "the collection's embedder embeds "+counted(r.Reembedded, "text", "texts")+
			" again, unless it has their vectors: those that were sent may be of another model, title or text, or "+
			"came with a token for one owner, or during a reembed")
	}
	if r.OtherModel > 0 {
		notes = append(notes, counted(r.OtherModel, "vector names", "vectors name")+" another model than the "+
			"collection's embedder has. Searches by text can't compare such vectors; they are kept, because they may "+
			"be a client's own. To replace all vectors: snipctl collection reembed")
	}
	if r.Unidentified > 0 {
		notes = append(notes, "the collection is changing its model, and "+
			counted(r.Unidentified, "vector names", "vectors name")+" neither the old one nor the new one. "+
			"Such vectors count as the old one's, and the switch replaces them")
	}
	return notes
}

// counted formats n followed by the singular or the plural phrase.
func counted(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}
