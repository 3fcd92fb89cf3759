package fsm

import (
	"bytes"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// documentRows is the most rows that a change of a document writes or deletes, besides those of its snippets and
	// its fields: the record, the listings by time, the change feed, and the counters.
	documentRows = 14
	// snippetRows are a snippet's meta row, text and vector.
	snippetRows = 3
	// recordBytes is about the size of a record without its strings.
	recordBytes = 128
)

// documentSize is an upper bound on a document's size at some point of a command. It is zero but for keyBytes if there
// is no such document.
type documentSize struct {
	// keyBytes is the length of the id and the owner, which are part of many keys.
	keyBytes      int
	title         string
	metadataBytes int
	fields        int // the rows of the field index
	snippets      int
	// patches is the merge of the command's latest patches, and unpatchedBytes is metadataBytes before them.
	patches        []byte
	unpatchedBytes int
	// unread is the stored document, without its metadata, until readSnippets has added its snippets to the fields
	// below.
	unread *snippet.Document
	// moved is set once a mutation has changed the indexes of the stored snippets.
	moved bool
	texts []textSource
	// longestText is the size of the longest of texts.
	longestText int
	// vectors counts the snippets with vectors that a new title keeps, and vectorSize is the most that one of them has.
	vectors, vectorSize int
}

// vectorBytes returns the size of the vectors that a new title moves.
func (d *documentSize) vectorBytes() int { return min(d.vectors, d.snippets) * d.vectorSize }

// mutation counts what a mutation does. It has a case for each case of execution.mutate.
func (e *estimate) mutation(m *command.Mutation) {
	e.openCollection(m.GetCollection())
	switch op := m.GetOp().(type) {
	case *command.Mutation_PutCollection:
		e.collectionBytes += len(op.PutCollection.GetPointIndexes())
		e.mergedBytes += e.collectionBytes
	case *command.Mutation_DeleteCollection: // with range deletions, whatever it holds
		e.deleteCollection()
	case *command.Mutation_PutDocument:
		e.putDocument(op.PutDocument)
	case *command.Mutation_PatchDocument:
		e.patchDocument(op.PatchDocument)
	case *command.Mutation_DeleteDocument:
		d := e.document(op.DeleteDocument.GetId())
		e.resultBytes += len(d.title) + d.metadataBytes
		e.remove(d)
	case *command.Mutation_PutSnippet:
		d := e.document(op.PutSnippet.GetId())
		e.addSnippets(d, op.PutSnippet.GetSnippet())
		d.snippets = max(d.snippets, int(op.PutSnippet.GetIndex())+1)
		e.repeatText(len(op.PutSnippet.GetSnippet().GetContent()))
		e.storeAndReturn(d)
	case *command.Mutation_PatchSnippet:
		e.patchSnippet(op.PatchSnippet)
	case *command.Mutation_DeleteSnippet:
		e.deleteSnippet(op.DeleteSnippet)
	case *command.Mutation_AppendSnippets:
		d := e.document(op.AppendSnippets.GetId())
		e.addSnippets(d, op.AppendSnippets.GetSnippets()...)
		d.snippets += len(op.AppendSnippets.GetSnippets())
		e.storeAndReturn(d)
	case *command.Mutation_PutEmbeddings:
		d := e.document(op.PutEmbeddings.GetId())
		for _, embedding := range op.PutEmbeddings.GetEmbeddings() {
			e.addVector(d, embedding.GetVector())
		}
		e.storeAndReturn(d)
	case *command.Mutation_DeleteOwner:
		e.deleteOwner(ownerOf(op.DeleteOwner.GetOwner()))
	case *command.Mutation_DeleteDocuments:
		for _, id := range documentsOf(m) {
			e.removeListed(id)
		}
	case *command.Mutation_PatchDocuments:
		for _, found := range op.PatchDocuments.GetDocuments() {
			d := e.document(found.GetId())
			e.mergeMetadata(d, op.PatchDocuments.GetMetadataPatch())
			e.store(d)
		}
	case *command.Mutation_SetVectors:
		e.setVectors(op.SetVectors)
	case *command.Mutation_DropVectors:
		e.dropVectors(op.DropVectors)
	case *command.Mutation_MoveAway:
		e.moveAway(op.MoveAway)
	case *command.Mutation_MoveHere:
		e.moveHere(op.MoveHere)
	case *command.Mutation_ReleaseId, *command.Mutation_AssignId:
		e.rows++
	}
}

// idEntries counts a command that writes id index entries. It also removes the expired documents with those ids.
func (e *estimate) idEntries(in *command.IDEntries) {
	e.openCollection(in.GetCollection())
	e.rows += len(in.GetIdEntries())
	if e.coll == nil || e.coll.Expiring == 0 {
		return
	}
	for _, entry := range in.GetIdEntries() {
		e.document(entry.GetId())
	}
}

// openCollection makes a collection the current one.
func (e *estimate) openCollection(name string) {
	if name == e.name {
		return
	}
	coll, err := e.view.Collection(name)
	e.name = name
	e.coll = nil
	e.collectionBytes = recordBytes
	if e.ok(err) && coll != nil && !e.deletedCollections[name] {
		e.coll = coll
		e.collectionBytes += len(coll.PointIndexes)
	}
}

func (e *estimate) deleteCollection() {
	if e.deletedCollections == nil {
		e.deletedCollections = map[string]bool{}
	}
	e.deletedCollections[e.name] = true
	e.coll = nil
	for t := range e.documents {
		if t.collection == e.name {
			delete(e.documents, t)
		}
	}
}

// document returns the size of a document of the current collection. Like change.read, it removes an expired one.
func (e *estimate) document(id string) *documentSize {
	d, expired := e.lookUp(id)
	if expired {
		e.remove(d)
	}
	return d
}

// lookUp returns the size of a document, and whether the document has expired.
func (e *estimate) lookUp(id string) (d *documentSize, expired bool) {
	key := target{collection: e.name, id: id}
	if d := e.documents[key]; d != nil {
		return d, false
	}
	d = &documentSize{keyBytes: len(id) + len(e.scope.Type) + len(e.scope.ID)}
	if e.documents != nil {
		e.documents[key] = d
	}
	if e.coll == nil || e.isAboveCeiling() {
		return d, false
	}
	stored, err := e.view.Document(e.coll.ID, id)
	if !e.ok(err) || stored == nil {
		return d, false
	}
	expired = stored.ExpiredAt(e.nowMs)
	// Another owner's document counts as missing. Otherwise a refusal for the cost would reveal it.
	if !expired && !e.scope.IsZero() && stored.Owner != e.scope {
		return d, false
	}
	d.keyBytes = len(id) + len(stored.Owner.Type) + len(stored.Owner.ID)
	d.title = stored.Title
	d.metadataBytes = len(stored.Metadata)
	d.fields = countFields(stored.Metadata)
	d.snippets = stored.SnippetCount
	stored.Metadata = nil // so that the estimate of a batch doesn't hold the metadata of all its documents
	d.unread = stored
	return d, expired
}

// countFields returns an upper bound on the rows that metadata has in the field index.
func countFields(metadata []byte) int {
	values := 0
	for _, separator := range [...]string{":", ",", "["} {
		values += bytes.Count(metadata, []byte(separator))
	}
	return min(values, snippet.MaxFieldKeys)
}

// readSnippets reads the sizes of a document's stored snippets, once.
func (e *estimate) readSnippets(d *documentSize) {
	stored := d.unread
	if stored == nil {
		return
	}
	d.unread = nil
	metas, err := e.view.SnippetMetas(e.ctx, e.coll.ID, stored, 0, stored.SnippetCount)
	e.ok(err)
	for _, m := range metas {
		d.addText(textSource{bytes: m.ContentLength, coll: e.coll.ID, number: m.Number})
		// A new title keeps the vectors that no embedder computes again: see change.renumber.
		keepsFirst := m.Embedded && (!m.ByEmbedder || e.coll.Embedder == "")
		keepsSecond := m.Second.Space != 0 && !m.Second.ByEmbedder
		if keepsFirst || keepsSecond {
			d.addVector(e.storedVectorSize())
		}
	}
}

// storedVectorSize returns the most bytes that the vectors of one stored snippet have.
func (e *estimate) storedVectorSize() int {
	return 4 * (e.coll.Dimension + e.coll.Next.Dimension + e.coll.Retired.Dimension)
}

func (d *documentSize) addVector(bytes int) {
	d.vectors++
	d.vectorSize = max(d.vectorSize, bytes)
}

func (d *documentSize) addText(text textSource) {
	d.texts = append(d.texts, text)
	d.longestText = max(d.longestText, text.bytes)
}

// visit counts snippets as change.snippetMeta does. It returns false if the state machine refuses the command before it
// gets to them.
func (e *estimate) visit(snippets int) bool {
	e.stopped = e.stopped || snippets > 0 && e.visited > e.rules.maxVisited
	e.visited += snippets
	return !e.stopped
}

// addRows counts rows of a document that are written or deleted.
func (e *estimate) addRows(d *documentSize, rows int) {
	e.rows += rows
	e.valueBytes += rows * d.keyBytes / 2 // about every other row has the id or the owner in it
}

// dropSnippets counts the deletion of the rows of all snippets of a document.
func (e *estimate) dropSnippets(d *documentSize) {
	e.rows += snippetRows * d.snippets
	// Two of these keys have the owner, and none has the id. A deleted key is copied less often than a value.
	e.valueBytes += d.snippets * d.keyBytes / 2
	e.oldSnippets += d.snippets
}

// store counts the records of a changed document and its collection.
func (e *estimate) store(d *documentSize) {
	e.addRows(d, documentRows)
	e.valueBytes += recordBytes + len(d.title) + d.metadataBytes + e.collectionBytes
	e.heldBytes += len(d.title) + d.metadataBytes
}

// storeAndReturn is store for a mutation whose result has the document.
func (e *estimate) storeAndReturn(d *documentSize) {
	e.store(d)
	e.resultBytes += d.keyBytes + len(d.title) + d.metadataBytes
}

// repeatText counts a snippet's text in a result.
func (e *estimate) repeatText(bytes int) {
	e.heldBytes += bytes
	e.resultBytes += bytes
}

// remove counts the deletion of a document.
func (e *estimate) remove(d *documentSize) {
	// The text index reads the deleted texts. That takes no memory, so their sizes are read only if the time matters:
	// not in a batch, which has an entry of its own, and not once the command is too large for a step.
	if e.documents == nil && (command.Cost{Work: e.time()}).FitsStep() {
		e.readSnippets(d)
		for _, text := range d.texts {
			e.readBytes += text.bytes
		}
	}
	e.addRows(d, documentRows+d.fields)
	e.dropSnippets(d)
	e.valueBytes += e.collectionBytes
	e.heldBytes += len(d.title) + d.metadataBytes
	e.metadataBytes += d.metadataBytes
	*d = documentSize{keyBytes: d.keyBytes}
}

// removeListed counts one document of a deletion of many. As in change.mayDelete, their snippets are limited.
func (e *estimate) removeListed(id string) {
	d, _ := e.lookUp(id)
	removed := *d // the state machine may leave the document, so later mutations of a batch must still find its size
	removed.snippets = min(d.snippets, e.rules.maxVisited-e.listedSnippets)
	e.listedSnippets += removed.snippets
	e.remove(&removed)
}

func (e *estimate) deleteOwner(owner snippet.Owner) {
	key := target{collection: e.name, id: command.OwnerKey(owner)}
	if e.deletedOwners[key] {
		return
	}
	if e.deletedOwners == nil {
		e.deletedOwners = map[target]bool{}
	}
	e.deletedOwners[key] = true
	if e.coll == nil || e.ownerDocuments == e.rules.maxOwnerDocs {
		return
	}
	// An earlier mutation may have deleted a listed document. The state machine then gets to one more.
	ids, err := e.view.OwnerDocuments(e.ctx, e.coll.ID, owner, e.rules.maxOwnerDocs-e.ownerDocuments+len(e.documents))
	e.ok(err)
	for _, id := range ids {
		if e.ownerDocuments == e.rules.maxOwnerDocs {
			return
		}
		if e.documents[target{collection: e.name, id: id}] == nil {
			e.ownerDocuments++
		}
		e.removeListed(id)
	}
}

func (e *estimate) putDocument(in *command.PutDocument) {
	d := e.document(in.GetId())
	// A deletion of an owner may have removed the document, and the state machine would then visit nothing.
	if e.deletedOwners == nil && !e.visit(d.snippets) {
		return
	}
	e.addRows(d, d.fields)
	e.dropSnippets(d)
	e.metadataBytes += d.metadataBytes
	// The put keeps the vectors of unchanged texts, and a new title moves them.
	retitled := d.title != in.GetTitle()
	switch {
	case d.unread == nil || d.unread.EmbeddedCount == 0:
	case retitled:
		e.readSnippets(d) // to leave out the vectors of an embedder
	default:
		d.vectors += d.unread.EmbeddedCount
		d.vectorSize = max(d.vectorSize, e.storedVectorSize())
	}
	old := *d
	*d = documentSize{keyBytes: old.keyBytes, vectors: old.vectors, vectorSize: old.vectorSize}
	e.writeDocument(d, in)
	e.addSnippets(d, in.GetSnippets()...)
	d.snippets = len(in.GetSnippets())
	e.addStagedChunks(d, in.GetStaged())
	if retitled {
		old.snippets = min(old.snippets, d.snippets)
		e.valueBytes += old.vectorBytes()
	}
	e.storeAndReturn(d)
}

// writeDocument gives a document the title and the metadata of a put.
func (e *estimate) writeDocument(d *documentSize, in *command.PutDocument) {
	d.keyBytes = max(d.keyBytes, len(in.GetId())+len(in.GetOwner().GetType())+len(in.GetOwner().GetId()))
	d.title = in.GetTitle()
	d.metadataBytes = len(in.GetMetadata())
	d.fields = countFields(in.GetMetadata())
	e.addRows(d, d.fields)
	e.metadataBytes += d.metadataBytes
}

// addSnippets counts snippets that are part of the command.
func (e *estimate) addSnippets(d *documentSize, snippets ...*command.SnippetInput) {
	for _, s := range snippets {
		e.writeText(d, len(s.GetContent()))
		e.addVector(d, s.GetVector())
		if e.documents != nil { // a later mutation may give the document a new title
			d.addText(textSource{bytes: len(s.GetContent()), content: s.GetContent()})
		}
	}
}

// writeText counts the rows of a snippet whose text gets a new number.
func (e *estimate) writeText(d *documentSize, bytes int) {
	e.addRows(d, snippetRows)
	e.valueBytes += recordBytes + bytes
	e.indexBytes += titleGrowth * len(d.title)
}

func (e *estimate) addVector(d *documentSize, vector []byte) {
	if len(vector) == 0 {
		return
	}
	e.addRows(d, 1)
	e.valueBytes += len(vector)
	d.addVector(len(vector))
}

// addStagedChunks counts the snippets of a large put. A dry run has none.
func (e *estimate) addStagedChunks(d *documentSize, staged *command.StagedChunks) {
	if staged.GetId() == 0 {
		return
	}
	for n := range staged.GetCount() {
		if !e.addChunk(d, textSource{chunkKey: chunkKey(staged.GetId(), n)}) {
			return
		}
	}
}

// addChunk counts the snippets in a chunk of a large document. It returns false if the chunk is missing.
func (e *estimate) addChunk(d *documentSize, chunk textSource) bool {
	snippets := e.readChunk(chunk)
	before := e.valueBytes
	for _, s := range snippets {
		e.writeText(d, len(s.GetSnippet().GetContent()))
		e.addVector(d, s.GetSnippet().GetVector())
		e.addVector(d, s.GetWaiting().GetVector())
		chunk.bytes += len(s.GetSnippet().GetContent())
	}
	d.snippets += len(snippets)
	e.heldBytes += e.valueBytes - before
	e.reindexed = append(e.reindexed, chunk)
	return len(snippets) > 0
}

func (e *estimate) patchDocument(in *command.PatchDocument) {
	d := e.document(in.GetId())
	if in.Title != nil && in.GetTitle() != d.title {
		if !e.visit(d.snippets) {
			return
		}
		e.visited += RenumberVisits * d.snippets
		d.title = in.GetTitle()
		e.readSnippets(d)
		for _, text := range d.texts {
			e.writeText(d, text.bytes)
		}
		e.dropSnippets(d) // the rows with the old numbers
		e.valueBytes += d.vectorBytes()
		e.reindexed = append(e.reindexed, d.texts...)
	}
	e.mergeMetadata(d, in.GetMetadataPatch())
	e.storeAndReturn(d)
}

func (e *estimate) mergeMetadata(d *documentSize, patch []byte) {
	if len(patch) == 0 {
		return
	}
	// A patch with a few values changes a few rows, unless it replaces an object or a list. So all rows count.
	e.addRows(d, d.fields)
	e.metadataBytes += d.metadataBytes
	d.addPatch(patch)
	d.fields = min(d.fields+countFields(patch), snippet.MaxFieldKeys)
	e.addRows(d, countFields(patch))
	e.metadataBytes += d.metadataBytes
	e.mergedBytes += d.metadataBytes
}

// addPatch counts what a patch may add to the metadata. It merges the patches of a batch, so that a field counts only
// once however often it is replaced.
func (d *documentSize) addPatch(patch []byte) {
	var merged []byte
	// Other writes wait for the estimate, so it merges nothing into large patches.
	if len(d.patches) > 0 && len(d.patches) <= snippet.OldMetadataBytes {
		merged, _ = snippet.MergeMetadata(d.patches, patch) // after an error, the patch counts in full
	}
	if len(merged) == 0 {
		d.unpatchedBytes = d.metadataBytes
		merged = patch
	}
	d.patches = merged
	d.metadataBytes = min(d.unpatchedBytes+len(merged), snippet.MaxMetadataBytes)
}

func (e *estimate) patchSnippet(in *command.PatchSnippet) {
	d := e.document(in.GetId())
	e.addSnippets(d, &command.SnippetInput{Content: in.GetContent(), Vector: in.GetVector()})
	if in.Content != nil {
		e.repeatText(len(in.GetContent()))
	} else {
		e.repeatText(e.textBytesAt(d, int(in.GetIndex())))
	}
	e.storeAndReturn(d)
}

// textBytesAt returns an upper bound on the size of a document's text at an index.
func (e *estimate) textBytesAt(d *documentSize, index int) int {
	if d.moved {
		e.readSnippets(d)
	}
	if d.unread == nil || index >= d.unread.SnippetCount {
		return d.longestText
	}
	metas, err := e.view.SnippetMetas(e.ctx, e.coll.ID, d.unread, index, index+1)
	if !e.ok(err) {
		return 0
	}
	return max(d.longestText, metas[0].ContentLength)
}

func (e *estimate) deleteSnippet(in *command.DeleteSnippet) {
	d := e.document(in.GetId())
	// The meta rows of the later snippets move up.
	moved := max(d.snippets-int(in.GetIndex()), 0)
	if !e.visit(moved) {
		return
	}
	e.rows += snippetRows + moved
	e.valueBytes += recordBytes * moved / 2
	d.snippets = max(d.snippets-1, 0)
	d.moved = true
	e.storeAndReturn(d)
}

func (e *estimate) setVectors(in *command.SetVectors) {
	seen := newEmbeddedDocuments()
	for _, v := range in.GetVectors() {
		e.changeVector(seen, v.GetNumber())
		e.valueBytes += len(v.GetVector())
	}
}

func (e *estimate) dropVectors(in *command.DropVectors) {
	if e.coll == nil {
		return
	}
	below := e.coll.StaleBelow
	if in.GetRetired() {
		below = e.coll.Retired.Below
	}
	seen := newEmbeddedDocuments()
	for n := range min(below, MaxDropVectors) {
		e.changeVector(seen, below-1-n)
	}
}

// changeVector counts a change of the vector with a snippet number. Its document is written once, and added to seen.
func (e *estimate) changeVector(seen *embeddedDocuments, number uint64) {
	e.mandatory = true
	e.rows += snippetRows
	if e.coll == nil || seen.isFull() {
		return
	}
	id, _, err := e.view.Text(e.coll.ID, number)
	if !e.ok(err) || id == "" || seen.byID[id] != nil {
		return
	}
	seen.byID[id] = &embeddedDocument{}
	d, _ := e.lookUp(id)
	if d.metadataBytes > snippet.OldMetadataBytes {
		seen.largeBytes += d.metadataBytes
	}
	e.store(d)
}

func (e *estimate) moveAway(in *command.MoveAway) {
	for _, m := range in.GetIds() {
		e.rows++
		if m.GetIdEntryVersion() == 0 && !m.GetDocumentStays() {
			d, _ := e.lookUp(m.GetId())
			e.remove(d)
		}
	}
}

func (e *estimate) moveHere(in *command.MoveHere) {
	e.rows += len(in.GetIdEntries())
	for _, m := range in.GetDocuments() {
		id := m.GetDocument().GetId()
		d, _ := e.lookUp(id)
		e.remove(d) // a recovered shard may send a document that is here already
		e.writeDocument(d, m.GetDocument())
		for _, s := range m.GetSnippets() {
			e.addSnippets(d, s.GetSnippet())
			e.addVector(d, s.GetWaiting().GetVector())
		}
		for n := range m.GetStaged() {
			key := stagedChunkKey(stagedKey(e.name, id), m.GetCopy(), n)
			if !e.addChunk(d, textSource{chunkKey: key}) {
				break
			}
		}
		e.store(d)
	}
}
