package store

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The state machine checks a quota write by write (fsm/quota.go). Documents that belong together but take several
// writes must not be stopped halfway, so this file predicts its verdict on all of them before the first. The prediction
// is no reservation: another client may take the room meanwhile.

// FitsInAnyOrder reports whether the quota has room for documents, in whichever order they are written.
func (l *Loader) FitsInAnyOrder(ctx context.Context, docs []*files.Document) (bool, error) {
	refusal, err := l.checkPuts(ctx, docs, anyOrder)
	return refusal == nil && err == nil, err
}

// writeOrder says whether documents are written in the order in which they are given.
type writeOrder bool

const (
	inOrder  writeOrder = true
	anyOrder writeOrder = false
)

// checkPuts returns the refusal that one of the documents would get from the quota, or nil.
func (l *Loader) checkPuts(ctx context.Context, docs []*files.Document, order writeOrder) (*wire.Problem, error) {
	f, err := l.newForecast(ctx, docs, nil)
	if err != nil {
		return nil, err
	}
	for _, doc := range docs {
		change := f.changeByPut(doc, "")
		if order == anyOrder {
			change.bytes = max(change.bytes, 0) // at worst, the documents that shrink come last
		}
		f.add(change)
	}
	return f.check(ctx)
}

// size is a document as a quota counts it.
type size struct {
	owner *wire.Owner
	// bytes is the total size of the id, the title, the metadata and the texts.
	bytes int64
	// vectors is the number of snippets with a vector.
	vectors int
}

// headerBytes returns the size of a document without its snippets.
func headerBytes(id, title string, metadata []byte) int64 {
	canonical, _ := snippet.CanonicalMetadata("metadata", metadata) // the write reports an error
	return int64(len(id) + len(title) + len(canonical))
}

func sizeOfStored(doc *wire.Document) size {
	s := size{owner: doc.Owner, bytes: headerBytes(doc.ID, doc.Title, doc.Metadata)}
	for _, one := range doc.Snippets {
		s.bytes += int64(len(one.Content))
		if one.Embedded {
			s.vectors++
		}
	}
	return s
}

// bytesOfPut returns what a document adds to its owner's usage, if the documents that it replaces are subtracted by
// sizeOfStored.
//
// The vectors of clients count too, but stored vectors are too large to be read for this. So each of the
// replacedVectors is assumed to make room for one new vector.
func bytesOfPut(doc *files.Document, replacedVectors int) int64 {
	bytes := headerBytes(doc.First.ID, doc.First.Title, doc.First.Metadata)
	for _, one := range doc.Whole().Snippets {
		bytes += int64(len(one.Content))
		vectorBytes := 4*len(one.Vector) + len(strings.TrimRight(one.VectorBase64, "="))*3/4
		switch {
		case vectorBytes == 0 || one.EmbeddedBy == wire.EmbeddedByEmbedder: // an embedder's vectors are free
		case replacedVectors > 0:
			replacedVectors--
		default:
			bytes += int64(vectorBytes)
		}
	}
	return bytes
}

// change is what one write adds to an owner's usage.
type change struct {
	owner            *wire.Owner
	documents, bytes int64
}

// forecast follows the usage of owners through a sequence of writes.
type forecast struct {
	*Loader
	quota    wire.Quota
	oneOwner bool
	// stored has the documents that the writes replace or delete, by key. It is empty without a quota.
	stored map[string]size
	// accounts has an element for each owner, in the order of their first writes, and byOwner finds it.
	accounts []*account
	byOwner  map[wire.Owner]*account
}

// account is the forecast for one owner.
type account struct {
	owner            *wire.Owner
	documents, bytes growth
}

// growth follows one resource. A quota refuses only a write that adds to the resource, so an owner who is beyond a
// limit may still shrink. What matters is therefore the highest total after such a write.
type growth struct {
	total int64
	// peak is that total, and may be negative. step is what its write adds; 0 if no write adds anything.
	peak, step int64
}

func (g *growth) add(amount int64) {
	g.total += amount
	isHighest := g.step == 0 || g.total > g.peak
	if amount > 0 && isHighest {
		g.peak = g.total
		g.step = amount
	}
}

// exceeds reports whether a limit would refuse one of the writes. A limit of 0 means unlimited.
func (g *growth) exceeds(limit, used uint64) bool {
	return limit > 0 && g.step > 0 && uint64(max(int64(used)+g.peak, 0)) > limit
}

// newForecast reads the quota and, if there is one, the documents that puts and deletes remove.
func (l *Loader) newForecast(ctx context.Context, puts []*files.Document, deletes []Stored) (*forecast, error) {
	quota, oneOwner, err := l.collection.Quota(ctx)
	if err != nil {
		return nil, err
	}
	f := &forecast{Loader: l, quota: quota, oneOwner: oneOwner}
	f.stored = map[string]size{}
	f.byOwner = map[wire.Owner]*account{}
	if quota == (wire.Quota{}) {
		return f, nil
	}
	keys := keysOf(deletes)
	for _, doc := range puts {
		keys = append(keys, l.keyOf(doc))
	}
	withTexts := quota.Bytes > 0
	err = read(ctx, l.collection, keys, withTexts, func(key string, doc *wire.Document) {
		f.stored[key] = sizeOfStored(doc)
	})
	return f, err
}

// changeByPut returns the change by a write that puts a document. It also deletes the document with the key
// predecessor, unless that is "".
func (f *forecast) changeByPut(doc *files.Document, predecessor string) change {
	c := change{owner: cmp.Or(doc.First.Owner, f.options.Owner), documents: 1}
	replacedVectors := 0
	for _, key := range []string{f.keyOf(doc), predecessor} {
		if old, ok := f.stored[key]; ok {
			c.documents--
			c.bytes -= old.bytes
			replacedVectors += old.vectors
		}
	}
	c.owner = cmp.Or(c.owner, f.stored[f.keyOf(doc)].owner) // a put that names no owner keeps the stored one
	c.bytes += bytesOfPut(doc, replacedVectors)
	return c
}

func (f *forecast) changeByDelete(key string) change {
	old, ok := f.stored[key]
	if !ok {
		return change{}
	}
	return change{owner: old.owner, documents: -1, bytes: -old.bytes}
}

// add appends a write to the sequence.
func (f *forecast) add(c change) {
	if f.oneOwner {
		c.owner = nil // some documents may name the token's owner, and others not
	} else if c.owner == nil {
		return // documents without an owner are not limited
	}
	owner := *cmp.Or(c.owner, &wire.Owner{})
	a := f.byOwner[owner]
	if a == nil {
		if snippet.ValidateOwner("owner", snippet.Owner(owner)) != nil {
			return // it has no usage to read, and the write will be refused
		}
		a = &account{owner: c.owner}
		f.byOwner[owner] = a
		f.accounts = append(f.accounts, a)
	}
	// Resources without a limit stay at zero, so that check doesn't read a usage for their sake.
	if f.quota.Documents > 0 {
		a.documents.add(c.documents)
	}
	if f.quota.Bytes > 0 {
		a.bytes.add(c.bytes)
	}
}

// check returns the refusal that one of the writes would get, or nil.
func (f *forecast) check(ctx context.Context) (*wire.Problem, error) {
	for _, a := range f.accounts {
		if a.documents.step == 0 && a.bytes.step == 0 {
			continue
		}
		used, err := f.collection.Usage(ctx, a.owner)
		if err != nil {
			return nil, err
		}
		if a.documents.exceeds(f.quota.Documents, used.Documents) {
			return a.documents.refusal(wire.ResourceDocuments, f.quota.Documents, used.Documents), nil
		}
		if a.bytes.exceeds(f.quota.Bytes, used.Bytes) {
			return a.bytes.refusal(wire.ResourceBytes, f.quota.Bytes, used.Bytes), nil
		}
	}
	return nil, nil
}

func (g *growth) refusal(resource string, limit, used uint64) *wire.Problem {
	requested := g.peak
	if requested <= 0 { // the owner is beyond the limit already, and shrinks, but not with every write
		requested = g.step
	}
	return &wire.Problem{
		Status: wire.CodeQuotaExceeded.Info().Status,
		Code:   wire.CodeQuotaExceeded,
		Quota:  &wire.QuotaViolation{Resource: resource, Limit: limit, Used: used, Requested: uint64(requested)},
		Detail: fmt.Sprintf("the quota for %s is %d; the owner has %d, and the documents that belong together add %d",
			resource, limit, used, requested),
	}
}

func keysOf(docs []Stored) (keys []string) {
	for _, doc := range docs {
		keys = append(keys, doc.Key)
	}
	return keys
}
