package httpapi

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// applyBatch applies up to snippet.MaxBatch operations, all or none.
func applyBatch(c *call) (*reply, error) {
	var in batchBody
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	if len(in.Operations) == 0 || len(in.Operations) > snippet.MaxBatch {
		return nil, wrongField("operations",
			"must have 1 to %d items, it has %d", snippet.MaxBatch, len(in.Operations))
	}
	b := c.build
	mutations := make([]*command.Mutation, len(in.Operations))
	for i := range in.Operations {
		b.operation = &i
		b.prefix = fmt.Sprintf("operations[%d].", i)
		m, err := b.mutation(&in.Operations[i])
		if err != nil {
			return nil, inOperation(i, err)
		}
		if m.GetPutCollection() != nil && !c.scope.IsZero() {
			return nil, inOperation(i, badRequest(wire.CodeForbidden, "",
				"a token for one owner may not use put_collection; it can create a collection with PUT"))
		}
		mutations[i] = m
	}
	result, err := c.proposeCommand(&proposal{
		collection: c.collection,
		vectors:    b.vectors,
		command:    &command.Command{Op: &command.Command_Batch{Batch: &command.Batch{Mutations: mutations}}},
	})
	if err != nil {
		return nil, err
	}
	return &reply{status: http.StatusOK, body: renderBatch(result, in.Operations)}, nil
}

type batchBody struct {
	Operations []operationBody `json:"operations"`
}

// operationBody is wire.Operation with embeddings whose index can be missing.
type operationBody struct {
	wire.Operation
	Embeddings []embeddingBody `json:"embeddings,omitempty"`
}

// inOperation names the operation of a batch in an error.
func inOperation(number int, err error) error {
	e := *translate(err)
	e.operation = &number
	return &e
}

// operationKind defines which fields an operation has besides op.
type operationKind struct {
	needs []string // must be there
	takes []string // may be there
	// whole operations concern the collection and have no id.
	whole bool
	// unconditional operations have no if_absent and if_revision.
	unconditional bool
}

var operationKinds = map[string]operationKind{
	wire.OpPutDoc:           {needs: []string{"doc"}},
	wire.OpPatchDoc:         {needs: []string{"patch"}},
	wire.OpDeleteDoc:        {takes: []string{"missing_ok"}},
	wire.OpAppend:           {needs: []string{"snippets"}},
	wire.OpPutSnippet:       {needs: []string{"index", "snippet"}},
	wire.OpPatchSnippet:     {needs: []string{"index", "snippet_patch"}},
	wire.OpDeleteSnippet:    {needs: []string{"index"}},
	wire.OpPutEmbeddings:    {needs: []string{"embeddings"}, takes: []string{"model"}},
	wire.OpDeleteOwner:      {needs: []string{"owner"}, whole: true, unconditional: true},
	wire.OpPutCollection:    {takes: []string{"collection"}, whole: true},
	wire.OpDeleteCollection: {whole: true},
}

// optionalFields returns the fields that only some operations have, and whether this one has them.
func (o *operationBody) optionalFields() []optionalField {
	return []optionalField{
		{"collection", o.Collection != nil},
		{"doc", o.Doc != nil},
		{"embeddings", o.Embeddings != nil},
		{"index", o.Index != nil},
		{"missing_ok", o.MissingOK},
		{"model", o.Model != ""},
		{"owner", o.Owner != nil && operationKinds[o.Op].whole}, // every operation with an id may have one
		{"patch", o.Patch != nil},
		{"snippet", o.Snippet != nil},
		{"snippet_patch", o.SnipPatch != nil},
		{"snippets", o.Snippets != nil},
	}
}

type optionalField struct {
	name  string
	given bool
}

// mutation checks one operation of a batch and builds its mutation.
func (b *builder) mutation(o *operationBody) (*command.Mutation, error) {
	if err := b.checkOperation(o); err != nil {
		return nil, err
	}
	ifOwner, err := b.ownerCondition(o)
	if err != nil {
		return nil, err
	}
	m, err := b.buildOperation(o)
	if err != nil {
		return nil, err
	}
	if o.IfAbsent || o.IfRevision != 0 || ifOwner != nil {
		m.Condition = &command.Condition{IfAbsent: o.IfAbsent, IfRevision: o.IfRevision, IfOwner: ifOwner}
	}
	return m, nil
}

// ownerCondition checks the owner that an operation names for its document. It returns the owner if the mutation needs
// it as a condition, which it doesn't if the owner is in the document of a put or in the command's scope.
func (b *builder) ownerCondition(o *operationBody) (*command.Owner, error) {
	if o.Owner == nil || operationKinds[o.Op].whole {
		return nil, nil
	}
	owner, err := b.owner(o.Owner)
	if err == nil {
		err = allowOwner(b.scope, ownerOf(owner))
	}
	if err != nil || o.Op == wire.OpPutDoc || !b.scope.IsZero() {
		return nil, err
	}
	return owner, nil
}

// checkOperation checks that the operation has its fields and no others.
func (b *builder) checkOperation(o *operationBody) error {
	kind, known := operationKinds[o.Op]
	if !known {
		return b.wrong("op", "is %.40q, which is not an operation", o.Op)
	}
	if kind.whole && o.ID != "" {
		return b.wrong("id", "is not a field of %s, which is about the collection of the path", o.Op)
	}
	if !kind.whole {
		if err := snippet.ValidateID(b.field("id"), o.ID); err != nil {
			return err
		}
	}
	if kind.unconditional && (o.IfAbsent || o.IfRevision != 0) {
		return b.wrong("if_revision", "and if_absent are not fields of %s", o.Op)
	}
	for _, f := range o.optionalFields() {
		needed := slices.Contains(kind.needs, f.name)
		if needed && !f.given {
			return b.wrong(f.name, "is missing; %s needs it", o.Op)
		}
		if f.given && !needed && !slices.Contains(kind.takes, f.name) {
			return b.wrong(f.name, "is not a field of %s", o.Op)
		}
	}
	if o.Index != nil && (*o.Index < 0 || *o.Index >= snippet.MaxSnippets) {
		return b.wrong("index", "must be a number from 0 to %d", snippet.MaxSnippets-1)
	}
	if o.IfAbsent && o.IfRevision != 0 {
		return b.wrong("if_absent", "and if_revision exclude each other")
	}
	return nil
}

func (b *builder) buildOperation(o *operationBody) (*command.Mutation, error) {
	switch o.Op {
	case wire.OpPutDoc:
		b.prefix += "doc."
		if o.Doc.ID != "" && o.Doc.ID != o.ID {
			return nil, b.wrong("id", "is %q, and the operation's id is %q; leave it out", o.Doc.ID, o.ID)
		}
		if o.Owner != nil {
			if err := b.setOwner(o.Doc, o.Owner); err != nil {
				return nil, err
			}
		}
		return b.putDocument(o.ID, o.Doc)
	case wire.OpPatchDoc:
		b.prefix += "patch."
		return b.patchDocument(o.ID, o.Patch)
	case wire.OpDeleteDoc:
		m := b.deleteDocument(o.ID)
		m.GetDeleteDocument().MissingOk = o.MissingOK
		return m, nil
	case wire.OpAppend:
		return b.appendSnippets(o.ID, &wire.SnippetsInput{Snippets: o.Snippets})
	case wire.OpPutSnippet:
		b.prefix += "snippet."
		return b.putSnippet(o.ID, *o.Index, o.Snippet)
	case wire.OpPatchSnippet:
		b.prefix += "snippet_patch."
		return b.patchSnippet(o.ID, *o.Index, o.SnipPatch)
	case wire.OpDeleteSnippet:
		return b.deleteSnippet(o.ID, *o.Index), nil
	case wire.OpPutEmbeddings:
		return b.putEmbeddings(o.ID, o.Model, o.Embeddings)
	case wire.OpDeleteOwner:
		return b.deleteOwner(o.Owner)
	case wire.OpDeleteCollection:
		return b.deleteCollection(), nil
	}
	b.prefix += "collection." // OpPutCollection
	if o.Collection == nil {
		return b.putCollection(&wire.CollectionInput{})
	}
	return b.putCollection(o.Collection)
}

// renderBatch renders the results of a batch. The names come from the request; a replayed request has the
// same ones.
func renderBatch(r *command.Result, operations []operationBody) *wire.BatchResult {
	out := &wire.BatchResult{Index: r.GetIndex(), Results: make([]wire.OperationResult, len(operations))}
	for i, item := range r.GetItems() {
		result := wire.OperationResult{
			Op:       operations[i].Op,
			ID:       operations[i].ID,
			Status:   appliedStatus[item.GetOutcome()],
			Revision: r.GetIndex(),
			Updated:  int(item.GetUpdated()),
		}
		if revision := item.GetDocument().GetRevision(); revision != 0 {
			result.Revision = revision
		}
		if result.Op == wire.OpDeleteOwner { // like its route, it has something to show
			result.Status = http.StatusOK
			result.More = item.GetMore()
		}
		out.Results[i] = result
	}
	return out
}
