package textindex

import (
	"context"
	"fmt"
	"iter"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/search/text"
)

// longTexts is a database in which each text has a thousand words.
type longTexts struct{ Database }

func (longTexts) View() (View, error) { return longView{}, nil }

type longView struct{ View }

func (longView) Close() {}

func (longView) Contents(_ context.Context, _ uint32, from, to uint64, _ *error) iter.Seq2[uint64, string] {
	return func(yield func(uint64, string) bool) {
		for number := from; number < to && yield(number, strings.Repeat("a ", 1000)); number += SignatureBlockSize / 10 {
		}
	}
}

// If not all signature blocks fit, those that searches need replace idle ones.
func TestIdleSignatureBlocksAreEvicted(t *testing.T) {
	x := &Index{name: text.Standard}
	w := &Indexes{db: longTexts{}, colls: map[uint32]*collectionIndexes{1: {current: x}}}
	w.signatureLimit.Store(SignatureBlockSize*4 + 15_000)
	build := func(at uint64, searched bool) {
		t.Helper()
		if err := w.buildSignatureBlock(t.Context(), signatureRequest{x, at, searched}); err != nil {
			t.Fatal(err)
		}
	}
	has := func(at uint64, complete bool) {
		t.Helper()
		if cached := x.signatures.blocks[at]; cached == nil || cached.complete != complete {
			t.Errorf("block %d: got %+v", at, cached)
		}
	}
	build(0, false)
	has(0, true)
	build(1, false) // for the first texts there is room
	has(1, false)
	build(1, true)
	has(1, true)
	if len(x.signatures.blocks) != 1 {
		t.Errorf("there are %d blocks, and there is room for one", len(x.signatures.blocks))
	}
	for range 3 { // the other one is in use
		build(2, true)
		has(1, true)
		has(2, false)
	}
	x.signatures.blocks[1].used = time.Now().Add(-2 * signatureIdleTime)
	build(2, true)
	has(2, true)
}

// The signatures of new texts are available at once, and no text is read to build them: these indexes have no database.
func TestSignaturesComeFromTheDeltas(t *testing.T) {
	w := &Indexes{analyzers: map[string]*text.Analyzer{}}
	x, err := w.newIndex(1, 1, text.Standard, SignatureBlockSize/2) // as after a start: older texts have none yet
	if err != nil {
		t.Fatal(err)
	}
	w.colls = map[uint32]*collectionIndexes{1: {current: x}}
	w.signatureLimit.Store(1 << 20)
	tokens := func(number uint64) text.Tokens {
		_, list := x.analyzer.AppendTokens(nil, "", fmt.Sprintf("text %d%s", number, strings.Repeat(" a", int(number%5))))
		return list
	}
	const last = 3*SignatureBlockSize + 100
	newest := text.NewDelta(SignatureBlockSize / 2)
	for number := newest.First; number <= last; number++ {
		newest.Add(number, 1, tokens(number))
		if number%7001 == 0 || number == last-50 {
			w.keepSignatures(x, newest.Signatures())
			newest = text.NewDelta(number + 1)
		}
	}
	for first, end := range map[uint64]uint64{
		SignatureBlockSize: 2 * SignatureBlockSize, 2 * SignatureBlockSize: 3 * SignatureBlockSize, 3 * SignatureBlockSize: last - 49, last - 49: last + 1,
	} {
		want := &text.PhraseSignatures{First: first}
		for number := first; number < end; number++ {
			want.Add(number, tokens(number))
		}
		s := &Search{indexes: w, x: x}
		if got := s.signatures([]*delta{{Delta: newest}}, first); !reflect.DeepEqual(got, want) {
			t.Errorf("the texts from %d to %d have other signatures", first, end)
		}
	}
	if cached := x.signatures.blocks; cached[0] != nil || !cached[2].complete || cached[3].complete {
		t.Errorf("the blocks are %v", cached)
	}
}

// One round flushes many collections, and counts the cached signatures only once.
func TestFlushesOfManyCollectionsKeepTheLimitOfTheSignatures(t *testing.T) {
	const limit = 10_000
	f := newFixture(t, Options{SegmentSnippets: 1, CacheBytes: signatureShare * limit})
	changes := &Changes{}
	for id := uint32(2); id < 100; id++ {
		changes.Collections = append(changes.Collections, Collection{ID: id, Analyzer: text.Standard})
		changes.Added = append(changes.Added, Text{Collection: id, Content: strings.Repeat("a ", 1000)})
	}
	f.commit(changes)
	f.must(f.flushFull(t.Context()))
	if bytes := f.signatureBytes(false); bytes < limit/2 || bytes > limit {
		t.Errorf("the signatures take %d bytes, and the limit is %d", bytes, limit)
	}
}
