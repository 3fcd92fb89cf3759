package shards

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The generated writes use few collections and ids, so that most of them find something.
var (
	generatedCollections = []string{"c", "other", "third"}
	generatedIDs         = []string{"d1", "d2", "d3"}
)

// writeGenerator generates client writes of every kind, valid and invalid. It leaves out what each shard does on its
// own: expiry, an embedder's vectors, and embedding a collection again.
type writeGenerator struct {
	*rand.Rand
	// revisions returns the revisions that a document has had, oldest first.
	revisions func(collection, id string) []uint64
	exists    func(collection, id string) bool
	// perOwner makes the generator create collections with ids per owner, and address their documents by key.
	perOwner bool
	// hasIDsPerOwner returns the current setting of a collection.
	hasIDsPerOwner func(collection string) bool
}

// generatedKeys returns the keys of all documents that a generator may write.
func (g *writeGenerator) generatedKeys() []string {
	keys := slices.Clone(generatedIDs)
	for _, id := range generatedIDs {
		for _, owner := range []string{"o1", "o2"} {
			if g.perOwner {
				keys = append(keys, snippet.DocumentKey(id, snippet.Owner{Type: "agent", ID: owner}))
			}
		}
	}
	return keys
}

// key returns the key of some document that a collection may have.
func (g *writeGenerator) key(collection string) string {
	if g.perOwner && g.hasIDsPerOwner(collection) {
		return oneOf(g, g.generatedKeys()...)
	}
	return oneOf(g, generatedIDs...)
}

// nameOwners makes the owners in a command agree with its document keys, as the API does. Now and then it builds a
// mutation like a node that wrongly believes that the collection has global ids.
//
// A key may name a different document afterwards, so the revision in a condition is chosen again. Another document's
// revision might match in the reference but not in the shards, because only the reference gives all documents of a
// batch the same revision.
func (g *writeGenerator) nameOwners(c *command.Command) {
	scope := ownerOf(c.GetScope())
	for _, m := range append(c.GetBatch().GetMutations(), c.GetMutation()) {
		if !g.hasIDsPerOwner(m.GetCollection()) {
			continue
		}
		for key := range m.ClientKeys() {
			owner := cmp.Or(scope, snippet.KeyOwner(*key))
			var named *command.Owner
			if !owner.IsZero() {
				named = &command.Owner{Type: owner.Type, Id: owner.ID}
			}
			if put := m.GetPutDocument(); put != nil {
				put.Owner = named
			} else if m.DocumentID() != "" && scope.IsZero() && named != nil {
				m.Condition = cmp.Or(m.GetCondition(), &command.Condition{})
				m.Condition.IfOwner = named
			}
			*key = snippet.DocumentID(*key)
			if m.GetCondition().GetIfRevision() != 0 {
				m.Condition.IfRevision = g.revision(m.GetCollection(), snippet.DocumentKey(*key, owner))
			}
			if m.DocumentID() == "" || !g.chance(20) {
				*key = snippet.DocumentKey(*key, owner)
			}
		}
		for _, f := range slices.Concat(m.GetDeleteDocuments().GetDocuments(), m.GetPatchDocuments().GetDocuments()) {
			f.Revision = g.revision(m.GetCollection(), f.GetId())
		}
	}
}

func oneOf[T any](g *writeGenerator, options ...T) T { return options[g.IntN(len(options))] }

// chance returns true one time in n.
func (g *writeGenerator) chance(n int) bool { return g.IntN(n) == 0 }

// command returns a mutation or a batch. number makes its idempotency key unique.
func (g *writeGenerator) command(number int) *command.Command {
	batch := &command.Batch{}
	if g.perOwner && !g.hasIDsPerOwner("c") && (number == 0 || g.chance(2)) {
		return g.recreate(number)
	}
	if g.chance(3) {
		for range 1 + g.IntN(4) {
			if m := g.mutation("c"); m.DocumentID() != "" {
				batch.Mutations = append(batch.Mutations, m)
			}
		}
		if g.chance(3) {
			batch.Mutations = g.withRecreation(batch.GetMutations())
		}
	}
	c := &command.Command{Op: &command.Command_Batch{Batch: batch}}
	if len(batch.GetMutations()) == 0 {
		collection := "c"
		if g.chance(8) {
			collection = oneOf(g, generatedCollections...)
		}
		c.Op = &command.Command_Mutation{Mutation: g.mutation(collection)}
	}
	if g.chance(5) || countListed(c.GetMutation()) > 0 && g.chance(2) {
		c.Scope = g.owner()
		if deletion := c.GetMutation().GetDeleteOwner(); deletion != nil {
			deletion.Owner = c.GetScope() // the API refuses any other owner
		}
	}
	if g.perOwner {
		g.nameOwners(c)
	}
	if g.chance(3) {
		c.Idempotency = &command.Idempotency{Key: fmt.Sprint("key ", number), RequestHash: []byte{1}, RequestId: "r"}
	}
	return c
}

// withRecreation inserts the deletion of a document into a batch, and puts the document again at the end. That takes
// the most steps in the router, and is rare among independent mutations.
func (g *writeGenerator) withRecreation(batch []*command.Mutation) []*command.Mutation {
	id := g.key("c")
	deletion := &command.Mutation{Collection: "c"}
	deletion.Op = &command.Mutation_DeleteDocument{
		DeleteDocument: &command.DeleteDocument{Id: id, MissingOk: g.chance(2)},
	}
	if !g.perOwner && g.chance(4) {
		deletion.Condition = &command.Condition{IfOwner: g.owner()}
	}
	put := &command.Mutation{Collection: "c", Op: &command.Mutation_PutDocument{PutDocument: g.document(id)}}
	return append(slices.Insert(batch, g.IntN(len(batch)+1), deletion), put)
}

// recreate returns a command on the way to a collection "c" with ids per owner: its creation, or a deletion.
func (g *writeGenerator) recreate(number int) *command.Command {
	m := &command.Mutation{Collection: "c"}
	m.Op = &command.Mutation_PutCollection{PutCollection: &command.PutCollection{IdsPerOwner: new(true)}}
	if number > 0 && g.chance(2) {
		m.Op = &command.Mutation_DeleteCollection{DeleteCollection: &command.DeleteCollection{}}
	}
	return &command.Command{Op: &command.Command_Mutation{Mutation: m}}
}

func (g *writeGenerator) mutation(collection string) *command.Mutation {
	id, index := g.key(collection), g.Uint32N(5)
	m := &command.Mutation{Collection: collection}
	switch g.IntN(15) {
	case 0:
		m.Condition = &command.Condition{IfAbsent: true}
	case 1:
		m.Condition = &command.Condition{IfPresent: true}
	case 2:
		m.Condition = &command.Condition{IfRevision: g.revision(collection, id)}
	}
	switch n := g.IntN(108); {
	case n < 26 || n < 80 && !g.exists(collection, id): // otherwise most mutations would find no document
		m.Op = &command.Mutation_PutDocument{PutDocument: g.document(id)}
	case n < 32:
		patch := &command.PatchDocument{
			Id: id, Title: oneOf(g, nil, new("U")), MetadataPatch: []byte(oneOf(g, "", `{"a":null}`, `{"c":[1]}`)),
		}
		m.Op = &command.Mutation_PatchDocument{PatchDocument: patch}
	case n < 39:
		m.Op = &command.Mutation_DeleteDocument{DeleteDocument: &command.DeleteDocument{Id: id, MissingOk: g.chance(2)}}
	case n < 45:
		in := &command.AppendSnippets{Id: id, Snippets: g.snippets(g.IntN(3)), Metric: g.metric()}
		m.Op = &command.Mutation_AppendSnippets{AppendSnippets: in}
	case n < 57:
		in := &command.PutSnippet{Id: id, Index: index, Snippet: g.snippets(1)[0], Metric: g.metric()}
		m.Op = &command.Mutation_PutSnippet{PutSnippet: in}
	case n < 66:
		m.Op = &command.Mutation_PatchSnippet{PatchSnippet: g.snippetPatch(id, index)}
	case n < 78:
		m.Op = &command.Mutation_DeleteSnippet{DeleteSnippet: &command.DeleteSnippet{Id: id, Index: index}}
	case n < 90:
		m.Op = &command.Mutation_PutEmbeddings{PutEmbeddings: g.embeddings(id)}
	case n < 94:
		m.Op = &command.Mutation_DeleteOwner{DeleteOwner: &command.DeleteOwner{Owner: g.owner()}}
		m.Condition = nil // as in the API
	case n < 100:
		in := &command.DeleteDocuments{Documents: g.found(collection), Ids: oneOf(g, nil, nil, nil, []string{id})}
		m.Op = &command.Mutation_DeleteDocuments{DeleteDocuments: in}
	case n < 103:
		in := &command.PatchDocuments{Documents: g.found(collection), MetadataPatch: []byte(`{"n":1}`)}
		m.Op = &command.Mutation_PatchDocuments{PatchDocuments: in}
	case n < 107:
		m.Op = &command.Mutation_PutCollection{PutCollection: g.settings()}
	default:
		m.Op = &command.Mutation_DeleteCollection{DeleteCollection: &command.DeleteCollection{}}
	}
	if m.DocumentID() == "" && m.GetCondition().GetIfRevision() != 0 {
		m.Condition = nil // the revision is a document's
	}
	return m
}

func (g *writeGenerator) owner() *command.Owner {
	return &command.Owner{Type: "agent", Id: oneOf(g, "o1", "o2")}
}

func (g *writeGenerator) metric() string {
	if g.chance(10) {
		return "dot"
	}
	return "cosine"
}

// revision returns the newest revision of a document, an older one, or one that it never had.
func (g *writeGenerator) revision(collection, id string) uint64 {
	had := append([]uint64{unusedRevision}, g.revisions(collection, id)...)
	return oneOf(g, had[len(had)-1], oneOf(g, had...))
}

// found returns documents as a filter would have found them.
func (g *writeGenerator) found(collection string) (found []*command.FoundDocument) {
	for range g.IntN(4) {
		id := g.key(collection)
		found = append(found, &command.FoundDocument{Id: id, Revision: g.revision(collection, id)})
	}
	return found
}

// vector returns a vector of one of these dimensions. Dimension 0 means no vector.
func (g *writeGenerator) vector(dimensions ...int) []byte {
	return snippet.VectorOf([]float32{1, 2, 3}[:oneOf(g, dimensions...)])
}

// optionalVector returns no vector, one of the usual dimension or, rarely, one of another dimension.
func (g *writeGenerator) optionalVector() []byte {
	if g.chance(20) {
		return g.vector(3)
	}
	return g.vector(0, 0, 2)
}

func (g *writeGenerator) snippets(n int) (list []*command.SnippetInput) {
	for range n {
		content := oneOf(g, "", "x", "y", "text of 20 characters")
		hash := snippet.HashContent(content)
		list = append(list, &command.SnippetInput{
			Content: content, ContentHash: hash[:], Vector: g.optionalVector(), Model: oneOf(g, "", "m", "n"),
		})
	}
	return list
}

func (g *writeGenerator) document(id string) *command.PutDocument {
	return &command.PutDocument{
		Id:        id,
		Owner:     oneOf(g, nil, g.owner()),
		Title:     oneOf(g, "", "T"),
		Metadata:  []byte(oneOf(g, "", `{"a":1}`, `{"a":"x","b":true}`)),
		Snippets:  g.snippets(oneOf(g, 0, 1, 2, 3, 3, 4, 5)),
		Metric:    g.metric(),
		CreatedMs: oneOf(g, nil, new(1+g.Int64N(4))),
	}
}

func (g *writeGenerator) snippetPatch(id string, index uint32) *command.PatchSnippet {
	patch := &command.PatchSnippet{
		Id: id, Index: index, Vector: g.optionalVector(), Model: oneOf(g, nil, new("p")), Metric: g.metric(),
	}
	if g.chance(2) {
		patch.Content = new(oneOf(g, "", "x", "z"))
		hash := snippet.HashContent(patch.GetContent())
		patch.ContentHash = hash[:]
	}
	return patch
}

func (g *writeGenerator) embeddings(id string) *command.PutEmbeddings {
	in, vector := &command.PutEmbeddings{Id: id, Model: "e", Metric: g.metric()}, g.vector(2, 2, 3)
	for range g.IntN(4) {
		in.Embeddings = append(in.Embeddings, &command.EmbeddingInput{Index: g.Uint32N(4), Vector: vector})
	}
	return in
}

func (g *writeGenerator) settings() *command.PutCollection {
	in := &command.PutCollection{
		Dimension:   oneOf(g, nil, new(oneOf[uint32](g, 0, 2, 3))),
		Metric:      oneOf(g, nil, new(g.metric())),
		Analyzer:    oneOf(g, nil, new(oneOf(g, "standard", "english"))),
		Embedder:    oneOf(g, nil, new(oneOf(g, "", "e", "e", "e"))),
		Approximate: oneOf(g, nil, new(g.chance(2))),
	}
	in.Reindex = in.Analyzer != nil && g.chance(2)
	return in
}
