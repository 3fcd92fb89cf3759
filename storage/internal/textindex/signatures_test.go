package textindex

import (
	"context"
	"fmt"
	"iter"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/text"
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

// If there is no room for all sketches, those that searches need replace the others.
func TestSketchesThatNoSearchUsesGiveWay(t *testing.T) {
	x := &Index{name: text.Standard}
	w := &Indexes{db: longTexts{}, colls: map[uint32]*collectionIndexes{1: {current: x}},
		signatureLimit: SignatureBlockSize*4 + 15_000}
	make := func(at uint64, searched bool) {
		t.Helper()
		if err := w.buildSignatureBlock(t.Context(), signatureRequest{x, at, searched}); err != nil {
			t.Fatal(err)
		}
	}
	has := func(at uint64, whole bool) {
		t.Helper()
		if made := x.signatures.blocks[at]; made == nil || made.complete != whole {
			t.Errorf("sketch %d: got %+v", at, made)
		}
	}
	make(0, false)
	has(0, true)
	make(1, false) // for the first texts there is room
	has(1, false)
	make(1, true)
	has(1, true)
	if len(x.signatures.blocks) != 1 {
		t.Errorf("there are %d sketches, and there is room for one", len(x.signatures.blocks))
	}
	for range 3 { // the other one is in use
		make(2, true)
		has(1, true)
		has(2, false)
	}
	x.signatures.blocks[1].used = time.Now().Add(-2 * signatureIdleTime)
	make(2, true)
	has(2, true)
}

// The sketches of new texts are there at once, and no text is read for them: these indexes have no database.
func TestSketchesComeFromTheDeltas(t *testing.T) {
	x, err := newIndex(1, 1, text.Standard, SignatureBlockSize/2) // as after a start: older texts have none yet
	if err != nil {
		t.Fatal(err)
	}
	w := &Indexes{colls: map[uint32]*collectionIndexes{1: {current: x}}, signatureLimit: 1 << 20}
	words := func(number uint64) text.Tokens {
		_, list := x.analyzer.AppendTokens(nil, "", fmt.Sprintf("text %d%s", number, strings.Repeat(" a", int(number%5))))
		return list
	}
	const last = 3*SignatureBlockSize + 100
	delta := text.NewDelta(SignatureBlockSize / 2)
	for number := delta.First; number <= last; number++ {
		delta.Add(number, 1, words(number))
		if number%7001 == 0 || number == last-50 {
			w.keepSignatures(x, delta.Signatures())
			delta = text.NewDelta(number + 1)
		}
	}
	for first, end := range map[uint64]uint64{
		SignatureBlockSize: 2 * SignatureBlockSize, 2 * SignatureBlockSize: 3 * SignatureBlockSize, 3 * SignatureBlockSize: last - 49, last - 49: last + 1,
	} {
		want := &text.PhraseSignatures{First: first}
		for number := first; number < end; number++ {
			want.Add(number, words(number))
		}
		s := &Search{indexes: w, x: x}
		if got := s.signatures([]*text.Delta{delta}, first); !reflect.DeepEqual(got, want) {
			t.Errorf("the texts from %d to %d have another sketch", first, end)
		}
	}
	if made := x.signatures.blocks; made[0] != nil || !made[2].complete || made[3].complete {
		t.Errorf("the sketches are %v", made)
	}
}
