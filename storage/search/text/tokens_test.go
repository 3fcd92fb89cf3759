package text

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// checkIndexedTokens checks that a text is indexed with the tokens that Each emits, and that each of them is found again.
func checkIndexedTokens(t *testing.T, a *Analyzer, s string) {
	t.Helper()
	var want, got, plain []string
	counts := map[string]uint32{}
	a.Each(s, func(w Token) {
		want = append(want, string(w.Text))
		counts[string(w.Text)]++
		if w.Kind == Plain {
			plain = append(plain, string(w.Text))
		}
	})
	_, tokens := a.AppendTokens([]byte("before"), "", s)
	tokens.Each(func(word []byte, _ uint32) { got = append(got, string(word)) })
	if !slices.Equal(got, want) || tokens.Count != len(plain) {
		t.Fatalf("%q: got %q with %d plain ones, want %q with %d", s, got, tokens.Count, want, len(plain))
	}
	d := NewDelta(7)
	d.Add(9, 1, tokens)
	for word, count := range counts {
		if all := postingsOf(t, whole(d), word); !slices.Equal(all, []Posting{{9, count, uint32(len(plain))}}) {
			t.Fatalf("%q: the postings of %q are %v, want a count of %d", s, word, all, count)
		}
	}
	if signatures := d.Signatures(); string(signatures.hashes) != string(phraseSignature(plain)) || signatures.End() != 10 {
		t.Fatalf("%q: the signatures are %v", s, signatures)
	}
}

func TestTextsAreIndexedWithTheTokensOfEach(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	others := []string{"", " ", "A", "z", "`", "{", "@", "0", ".", "-", "_", "'", "é", "\xe1", "\x00", "字", "\n", "+"}
	for _, name := range []string{Standard, "english", None} {
		a, err := New(name)
		if err != nil {
			t.Fatal(err)
		}
		for range 3000 {
			var s strings.Builder
			for range r.IntN(30) {
				// Many words differ only in their length or in their last letter.
				s.WriteString(strings.Repeat("a", r.IntN(1+r.IntN(2)*r.IntN(150)+r.IntN(19))) + "az"[r.IntN(2):][:1])
				if r.IntN(4) == 0 {
					s.WriteString(others[r.IntN(len(others))])
				}
				if r.IntN(8) > 0 {
					s.WriteByte(' ')
				}
			}
			checkIndexedTokens(t, a, s.String())
		}
	}
}

func FuzzAppendTokens(f *testing.F) {
	f.Add("Read a file of many more lines, line by line and word_by_word until the end of it. 東京 É\xff")
	f.Fuzz(func(t *testing.T, s string) {
		a, err := New(Standard)
		if err != nil {
			t.Fatal(err)
		}
		checkIndexedTokens(t, a, s)
	})
}

// BenchmarkIndex splits texts of 150 words, some of them common, adds them to a delta, and writes that.
func BenchmarkIndex(b *testing.B) {
	r := rand.New(rand.NewPCG(1, 2))
	vocabulary := make([]string, 50_000)
	for i := range vocabulary {
		for range 2 + r.IntN(9) {
			vocabulary[i] += string(rune('a' + r.IntN(26)))
		}
	}
	texts, common := make([]string, 1<<14), rand.NewZipf(r, 1.1, 2, uint64(len(vocabulary)-1))
	for i := range texts {
		for range 10 {
			texts[i] += "The"
			for range 14 {
				texts[i] += " " + vocabulary[common.Uint64()]
			}
			texts[i] += ". "
		}
	}
	a, err := New(Standard)
	if err != nil {
		b.Fatal(err)
	}
	for _, owners := range []uint32{1, 10_000} {
		b.Run(fmt.Sprint("owners=", owners), func(b *testing.B) {
			var buf []byte
			for b.Loop() {
				d := NewDelta(0)
				for i, s := range texts {
					var tokens Tokens
					buf, tokens = a.AppendTokens(buf[:0], "", s)
					d.Add(uint64(i), r.Uint32N(owners), tokens)
				}
				_ = d.Each(func(_ string, groups []Group) error { EncodeChunks(groups, func(Chunk) {}); return nil })
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(texts)), "ns/text")
		})
	}
}
