package write

import (
	"context"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// putAndAppend stores a document that is larger than a log entry in a shard below command.StagingLevel. That is not
// atomic, and only keeps such uploads working during a rolling upgrade.
func (u *upload) putAndAppend(ctx context.Context, doc *importer.Document) error {
	result, err := u.put(ctx, doc.First)
	for i := 0; i < len(doc.Rest) && err == nil; i++ {
		result, err = u.appendGroup(ctx, doc, doc.Rest[i], result.GetDocument().GetRevision())
		if isDocumentFault(err) {
			e := apierr.Translate(err)
			err = apierr.New(e.Code, "", "only the beginning of the document is stored: %s", e.Detail)
		}
	}
	return err
}

// appendGroup adds more snippets of a large document. The condition keeps two uploads from interleaving their parts.
func (u *upload) appendGroup(
	ctx context.Context, doc *importer.Document, group []wire.SnippetInput, revision uint64,
) (*command.Result, error) {
	b := u.o.NewBuilder(ctx)
	m, err := b.AppendSnippets(doc.First.ID, &wire.SnippetsInput{Snippets: group})
	if err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	m.Condition = &command.Condition{IfRevision: revision}
	p := NewProposal(b, m)
	p.limitTo(u.ownerOf(doc))
	return u.step(ctx, p)
}
