package command

import (
	"cmp"
	"iter"

	"github.com/snipdb/snipdb/storage/snippet"
)

// NamedOwner returns the owner that a mutation names for its documents, or else the owner of its command's scope. In a
// collection with ids per owner, that owner is part of the documents' keys.
func (m *Mutation) NamedOwner(scope snippet.Owner) snippet.Owner {
	named := func(o *Owner) snippet.Owner { return snippet.Owner{Type: o.GetType(), ID: o.GetId()} }
	return cmp.Or(named(m.GetPutDocument().GetOwner()), named(m.GetCondition().GetIfOwner()), scope)
}

// ClientKeys yields the fields of a mutation with the keys of the documents that a client has named by id. The keys of
// documents that were found in the state, such as those of a deletion by filter, are not among them.
func (m *Mutation) ClientKeys() iter.Seq[*string] {
	return func(yield func(*string) bool) {
		switch op := m.GetOp().(type) {
		case *Mutation_PutDocument:
			yield(&op.PutDocument.Id)
		case *Mutation_PatchDocument:
			yield(&op.PatchDocument.Id)
		case *Mutation_DeleteDocument:
			yield(&op.DeleteDocument.Id)
		case *Mutation_PutSnippet:
			yield(&op.PutSnippet.Id)
		case *Mutation_PatchSnippet:
			yield(&op.PatchSnippet.Id)
		case *Mutation_DeleteSnippet:
			yield(&op.DeleteSnippet.Id)
		case *Mutation_PutEmbeddings:
			yield(&op.PutEmbeddings.Id)
		case *Mutation_AppendSnippets:
			yield(&op.AppendSnippets.Id)
		case *Mutation_DeleteDocuments:
			for i := range op.DeleteDocuments.GetIds() {
				if !yield(&op.DeleteDocuments.Ids[i]) {
					return
				}
			}
		}
	}
}
