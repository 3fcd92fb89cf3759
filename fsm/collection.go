package fsm

import (
	"cmp"
	"fmt"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/feed"
	"github.com/snipdb/snipdb/storage/snippet"
)

// createCollection makes a collection with the defaults. The caller writes it.
func (c *change) createCollection() error {
	if err := c.claim(target{collection: c.name}); err != nil {
		return err
	}
	n, err := c.b.CollectionCount()
	if err != nil {
		return err
	}
	if n >= c.f.rules.maxColls && !c.sharding.finishing {
		return refuse(command.Outcome_LIMIT_EXCEEDED, "a cluster has at most %d collections: delete one first",
			c.f.rules.maxColls)
	}
	id, err := c.b.NewCollectionID()
	if err != nil {
		return err
	}
	c.coll = &snippet.Collection{
		Name:      c.name,
		ID:        id,
		Metric:    snippet.Cosine,
		Analyzer:  snippet.AnalyzerStandard,
		CreatedMs: c.proposedMs,
		UpdatedMs: c.proposedMs,
		Revision:  c.revision,
	}
	c.coll.FeedSinceCreation = c.sys.level >= storage.FeedLevel
	if e := c.defaultEmbedder; e != nil {
		if err := c.configure(&command.PutCollection{Embedder: &e.Name, Dimension: &e.Dimension}); err != nil {
			return err
		}
	}
	return c.recordCreator()
}

// putCollection creates a collection or changes its settings.
func (c *change) putCollection(in *command.PutCollection) (*command.Result, error) {
	if c.changesNothing(in) {
		err := cmp.Or(c.checkCollectionScope(in), c.checkCondition("collection", c.name, c.coll.Revision))
		return &command.Result{Outcome: command.Outcome_UPDATED, Collection: collectionResult(c.coll)}, err
	}
	outOfScope := c.checkCollectionScope(in)
	if outOfScope != nil && c.sys.level >= command.QuotaLevel {
		return nil, outOfScope // before the claim, whose failure would reserve the collection
	}
	// A repeated SWITCH or CANCEL changes nothing, so skip the claim. A failed claim would reserve the collection and
	// hold up writes.
	if c.repeatsEnd(in.GetModelChange()) {
		return &command.Result{Outcome: command.Outcome_UPDATED, Collection: collectionResult(c.coll)}, nil
	}
	// Check a switch before the claim too. A failed claim reserves the collection, which would block the very vectors
	// that the switch is still waiting for.
	if err := c.checkSwitch(in.GetModelChange()); err != nil {
		return nil, err
	}
	if err := cmp.Or(outOfScope, c.claimCollection(c.name)); err != nil {
		return nil, err
	}
	if needsCollection(in) {
		if c.lacksCollection() {
			return done(), nil
		}
		if err := c.requireCollection(); err != nil {
			return nil, err
		}
	}
	outcome := command.Outcome_UPDATED
	var revision uint64
	if c.coll != nil {
		revision = c.coll.Revision
	}
	if err := c.checkCondition("collection", c.name, revision); err != nil {
		return nil, err
	}
	if c.coll == nil {
		outcome = command.Outcome_CREATED
		if err := c.createCollection(); err != nil {
			return nil, err
		}
		if in.GetCreatedMs() != 0 {
			c.coll.CreatedMs = in.GetCreatedMs()
		}
	}
	if err := c.configureIDs(in, outcome == command.Outcome_CREATED); err != nil {
		return nil, err
	}
	before := *c.coll
	if err := c.configure(in); err != nil {
		return nil, err
	}
	if step := in.GetModelChange(); step != nil {
		if err := c.changeModel(step); err != nil {
			return nil, err
		}
	}
	if err := c.b.MoveSpaces(&before, c.coll); err != nil {
		return nil, err
	}
	if outcome == command.Outcome_CREATED {
		if err := c.applyDefaultQuota(in); err != nil {
			return nil, err
		}
	}
	// The router's own PutCollection, which has a Place, is no client's change, and so leaves the revision alone.
	if c.hint == nil {
		c.coll.Revision = c.revision
		c.coll.UpdatedMs = max(c.coll.UpdatedMs, c.proposedMs)
	}
	return &command.Result{Outcome: outcome, Collection: collectionResult(c.coll)}, c.b.PutCollection(c.coll)
}

// needsCollection reports whether a PutCollection requires an existing collection. Commands that work on a collection's
// contents, such as a reindex, never create the collection.
func needsCollection(in *command.PutCollection) bool {
	step := in.GetModelChange()
	return in.GetReindex() || in.GetReembed() || step != nil && step.GetStep() != command.ModelChange_COPY
}

// changesNothing reports whether a PutCollection that the router sends to all shards would change nothing in this one.
// Such a command skips the lock on the collection, which it might never get under constant writes.
func (c *change) changesNothing(in *command.PutCollection) bool {
	fromRouter := c.hint != nil
	if !fromRouter || c.coll == nil || needsCollection(in) || c.lacksChange(in.GetModelChange()) {
		return false
	}
	// Try the change, and undo it.
	before := *c.coll
	err := cmp.Or(c.configureIDs(in, false), c.configure(in))
	if step := in.GetModelChange(); step != nil {
		// The step can only be a COPY that begins no change of the model, so trying it writes no row.
		err = cmp.Or(err, c.changeModel(step))
	}
	same := *c.coll == before
	*c.coll = before
	return err == nil && same
}

// lacksCollection reports whether this shard is a participant that doesn't have the collection. It may have joined so
// recently that the collection wasn't copied yet, so the commit-record shard decides whether the collection exists.
func (c *change) lacksCollection() bool { return c.sharding.participant && c.coll == nil }

// configure changes the given settings. Dimension and metric can't change while vectors are
// stored. A new analyzer means that all texts are indexed again, so the command must ask for
// that.
func (c *change) configure(op *command.PutCollection) error {
	// The client now asks to drop the old vectors first. Cancel the gradual change, but keep its new embedder.
	if op.GetReembed() && c.coll.Changing() {
		c.coll.Embedder = c.coll.Next.Embedder
		if err := c.cancelChange(); err != nil {
			return err
		}
	}
	if op.Dimension != nil {
		d := int(op.GetDimension())
		if err := snippet.ValidateDimension("dimension", d); err != nil {
			return invalid(err)
		}
		switch {
		case c.coll.Changing() && d == c.coll.Next.Dimension: // the collection gets this dimension at the switch
		case d == c.coll.Dimension || c.coll.Embedded == 0:
			c.coll.Dimension = d
		case op.GetReembed(): // DropVectors sets it
		case op.GetEmbedder() != "":
			return refuse(command.Outcome_COLLECTION_CONFLICT,
				"the dimension is %d and can't become %d, that of the embedder, while %d vectors are stored; "+
					"to replace them: POST …/reembed, or snipctl collection reembed",
				c.coll.Dimension, d, c.coll.Embedded)
		default:
			return refuse(command.Outcome_COLLECTION_CONFLICT,
				"the dimension is %d and can't become %d while %d vectors are stored",
				c.coll.Dimension, d, c.coll.Embedded)
		}
	}
	if op.Metric != nil {
		m := snippet.Metric(op.GetMetric())
		if err := snippet.ValidateMetric("metric", m); err != nil {
			return invalid(err)
		}
		if stored := c.coll.Embedded + c.coll.Next.Embedded; m != c.coll.Metric && stored > 0 {
			return refuse(command.Outcome_COLLECTION_CONFLICT,
				"the metric is %s and can't become %s while %d vectors are stored", c.coll.Metric, m, stored)
		}
		c.coll.Metric = m
	}
	if op.Analyzer != nil {
		a := snippet.Analyzer(op.GetAnalyzer())
		if err := snippet.ValidateAnalyzer("analyzer", a); err != nil {
			return invalid(err)
		}
		if a != c.coll.Analyzer && c.coll.Documents > 0 && !op.GetReindex() {
			return refuse(command.Outcome_COLLECTION_CONFLICT,
				"the analyzer is %s and can't become %s while %d documents are stored, unless they are indexed again: "+
					"POST …/reindex, or snipctl collection reindex",
				c.coll.Analyzer, a, c.coll.Documents)
		}
		c.coll.Analyzer = a
	}
	if op.Embedder != nil {
		if name := op.GetEmbedder(); name != "" {
			if err := snippet.ValidateName("embedder", name); err != nil {
				return invalid(err)
			}
		}
		if err := c.setEmbedder(op.GetEmbedder()); err != nil {
			return err
		}
	}
	if op.Approximate != nil {
		c.coll.Approximate = op.GetApproximate()
	}
	if op.Alpha != nil {
		if err := snippet.ValidateAlpha("alpha", op.GetAlpha()); err != nil {
			return invalid(err)
		}
		c.coll.Alpha = op.GetAlpha()
	}
	if op.Rerank != nil {
		c.coll.Rerank = op.GetRerank()
	}
	if op.PointVector != nil {
		if err := snippet.ValidateVectorName("point_vector", op.GetPointVector()); err != nil {
			return invalid(err)
		}
		if !c.coll.Points && c.coll.Documents > 0 { // they would lose their ids and texts in Qdrant's API, for good
			return refuse(command.Outcome_COLLECTION_CONFLICT,
				"the collection can't become one of points while %d documents are stored", c.coll.Documents)
		}
		c.coll.Points = true
		c.coll.VectorName = op.GetPointVector()
	}
	if err := c.patchPointIndexes(op.GetPointIndexes()); err != nil {
		return err
	}
	if op.Quota != nil {
		c.setQuota(op.GetQuota())
	}
	if op.GetReembed() {
		c.coll.StaleBelow = c.coll.NextSnippet
		c.coll.Model = ""
	}
	if c.coll.Embedder == "" {
		if op.GetReembed() {
			return refuse(command.Outcome_COLLECTION_CONFLICT, "collection %q has no embedder: name one", c.name)
		}
		c.coll.StaleBelow = 0 // nobody would replace the vectors
	}
	return nil
}

// patchPointIndexes applies a merge patch, which may be empty, to the indexes that Qdrant's API lists. Unlike a whole
// list, a patch can't undo what another client has just added.
func (c *change) patchPointIndexes(patch string) error {
	if patch == "" {
		return nil
	}
	merged, err := snippet.MergeMetadata([]byte(c.coll.PointIndexes), []byte(patch))
	// The error's text may differ between releases of Go, so it must not be in a result.
	if err != nil || len(merged) > snippet.MaxPointIndexesBytes {
		return refuse(command.Outcome_LIMIT_EXCEEDED,
			"point_indexes must stay a JSON object of at most %d bytes: remove some", snippet.MaxPointIndexesBytes)
	}
	c.coll.PointIndexes = string(merged)
	return nil
}

// deleteCollection deletes a collection with its contents.
func (c *change) deleteCollection() (*command.Result, error) {
	if err := cmp.Or(c.checkScope(snippet.Owner{}), c.claimCollection(c.name)); err != nil {
		return nil, err
	}
	if c.lacksCollection() {
		return done(), nil
	}
	if err := c.requireCollection(); err != nil {
		return nil, err
	}
	if err := c.checkCondition("collection", c.name, c.coll.Revision); err != nil {
		return nil, err
	}
	r := &command.Result{Outcome: command.Outcome_DELETED, Collection: collectionResult(c.coll)}
	if _, err := c.countCreated(-1); err != nil {
		return nil, err
	}
	c.sharding.collectionDeleted = c.atReassignmentLevel()
	c.topics = append(c.topics, feed.Deleted(c.name))
	return r, c.b.DeleteCollection(c.coll)
}

// deleteOwner deletes documents of one owner. The result says whether there are more.
func (c *change) deleteOwner(owner snippet.Owner) (*command.Result, error) {
	if err := snippet.ValidateOwner("owner", owner); err != nil {
		return nil, invalid(err)
	}
	if owner.IsZero() || c.condition != nil {
		return nil, refuse(command.Outcome_INVALID, "a deletion by owner needs an owner and takes no condition")
	}
	first := c.requireCollection
	second := func() error { return c.checkOwnerIsHere(owner) }
	// Check the slot first: the owner's new shard may have a stored result for the request.
	if c.atReassignmentLevel() {
		first, second = second, first
	}
	if err := cmp.Or(c.checkScope(owner), first(), second()); err != nil {
		return nil, err
	}
	ids, more, err := c.b.OwnerDocuments(c.coll.ID, owner, c.f.rules.maxOwnerDocs-c.work.ownerDocs)
	if err != nil {
		return nil, err
	}
	deleted := 0
	for _, id := range ids {
		d, err := c.b.Document(c.coll.ID, id)
		if err != nil {
			return nil, err
		}
		if d == nil {
			return nil, fmt.Errorf("fsm: F10 violated: document %s of collection %q is listed but does not exist",
				snippet.QuoteDocument(id), c.name)
		}
		if !c.mayDelete(d) {
			more = true
			break
		}
		if err := c.claimAndRemove(d); err != nil {
			return nil, err
		}
		deleted++
	}
	if c.sharding.participant {
		c.sharding.byOwner = append(c.sharding.byOwner, ids[:deleted])
	}
	return c.documentsDeleted(deleted, more)
}

// deleteDocuments deletes the documents that the proposer found, except those that have
// changed since, and those that are named.
func (c *change) deleteDocuments(in *command.DeleteDocuments) (*command.Result, error) {
	if len(in.GetDocuments())+len(in.GetIds()) > snippet.MaxOwnerDelete || c.condition != nil {
		return nil, refuse(command.Outcome_INVALID,
			"a deletion by filter is of at most %d documents and takes no condition", snippet.MaxOwnerDelete)
	}
	if err := c.requireCollection(); err != nil {
		return nil, err
	}
	deleted := 0
	more := in.GetMore()
	remove := func(id string, revision uint64) error {
		d, err := c.readNamed(id)
		if d == nil || err != nil {
			return err
		}
		// A document that has changed since it was found may no longer match the filter. The next request looks again.
		changed := revision != 0 && d.Revision != revision
		if changed || !c.mayDelete(d) {
			more = true
			return nil
		}
		deleted++
		return c.claimAndRemove(d)
	}
	for _, f := range in.GetDocuments() {
		if err := remove(f.GetId(), f.GetRevision()); err != nil {
			return nil, err
		}
	}
	for _, id := range in.GetIds() {
		if err := remove(id, 0); err != nil {
			return nil, err
		}
	}
	return c.documentsDeleted(deleted, more)
}

// readNamed reads a document that the proposer has named. It returns nil if the document is missing or out of the
// command's scope.
func (c *change) readNamed(id string) (*snippet.Document, error) {
	if err := c.validateKey(id); err != nil {
		return nil, invalid(err)
	}
	if err := c.checkUnlocked(target{collection: c.name, id: id}); err != nil {
		return nil, err
	}
	d, err := c.b.Document(c.coll.ID, id)
	if err != nil {
		return nil, err
	}
	// During a migration, the router sends a document's id to every shard to which the document may move, so a missing
	// document can be skipped. But a router that doesn't know of the migration yet hasn't done that, and must retry.
	routerIsStale := c.hint.GetMove() < c.sys.shard.move()
	if d == nil && routerIsStale && !c.sharding.finishing {
		return nil, refuse(command.Outcome_WRONG_SHARD,
			"document %s may have moved to another shard", snippet.QuoteDocument(id))
	}
	if c.hides(d) {
		return nil, nil
	}
	return d, nil
}

// patchDocuments changes the metadata of the documents that the proposer found, except those
// that have changed since.
func (c *change) patchDocuments(in *command.PatchDocuments) (*command.Result, error) {
	if len(in.GetDocuments()) > snippet.MaxOwnerDelete || c.condition != nil {
		return nil, refuse(command.Outcome_INVALID,
			"a change by filter is of at most %d documents and takes no condition", snippet.MaxOwnerDelete)
	}
	if err := c.requireCollection(); err != nil {
		return nil, err
	}
	r := &command.Result{Outcome: command.Outcome_UPDATED, More: in.GetMore()}
	for _, f := range in.GetDocuments() {
		d, err := c.readNamed(f.GetId())
		if err != nil {
			return nil, err
		}
		if d == nil || d.ExpiredAt(c.proposedMs) {
			continue
		}
		if d.Revision != f.GetRevision() {
			r.More = true
			continue
		}
		if err := c.claimDocument(c.name, d.ID); err != nil {
			return nil, err
		}
		stored := *d
		c.stored = &stored
		if err := c.mergeMetadata(d, in.GetMetadataPatch()); err != nil {
			return nil, err
		}
		if _, err := c.store(d, command.Outcome_UPDATED); err != nil {
			return nil, err
		}
		r.Updated++
	}
	return r, nil
}

// mayDelete reports whether the entry's work limits allow deleting another document, and
// counts it. An entry may always delete one.
func (c *change) mayDelete(d *snippet.Document) bool {
	if c.work.ownerDocs >= c.f.rules.maxOwnerDocs {
		return false
	}
	if c.work.ownerDocs > 0 && c.work.visited+d.SnippetCount > c.f.rules.maxVisited {
		return false
	}
	c.work.ownerDocs++
	c.work.visited += d.SnippetCount
	return true
}

func (c *change) claimAndRemove(d *snippet.Document) error {
	if err := c.claimDocument(c.name, d.ID); err != nil {
		return err
	}
	return c.remove(d)
}

// documentsDeleted writes the collection and returns the result of a bulk deletion.
func (c *change) documentsDeleted(deleted int, more bool) (*command.Result, error) {
	r := &command.Result{Outcome: command.Outcome_DELETED, Updated: uint32(deleted), More: more}
	return r, c.b.PutCollection(c.coll)
}

// collectionResult returns the collection as it is in a result.
func collectionResult(c *snippet.Collection) *command.ResultCollection {
	return &command.ResultCollection{
		Name:        c.Name,
		IdsPerOwner: c.IDsPerOwner,
		Dimension:   uint32(c.Dimension),
		Metric:      string(c.Metric),
		Analyzer:    string(c.Analyzer),
		CreatedMs:   c.CreatedMs,
		UpdatedMs:   c.UpdatedMs,
		Revision:    c.Revision,
		Documents:   c.Documents,
		Snippets:    c.Snippets,
		Embedded:    c.Embedded,
		Embedder:    c.LatestEmbedder(),
		Approximate: c.Approximate,
		Alpha:       c.Alpha,
		Rerank:      c.Rerank,
		PointVector: c.PointVector(),
		Quota:       quotaMessage(c.Quota),
	}
}
