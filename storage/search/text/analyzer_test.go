package text

import (
	"hash/crc64"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

func tokens(t testing.TB, analyzer, s string) []string {
	t.Helper()
	a, err := New(analyzer)
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	a.Each(s, func(w Token) {
		if w.From < 0 || w.From >= w.To || w.To > len(s) {
			t.Errorf("word %q has the position %d to %d in %d bytes", w.Text, w.From, w.To, len(s))
		}
		if mark := [...]string{Plain: "", Variant: "=", Unigram: "'", Unaccented: "~"}[w.Kind]; true {
			list = append(list, mark+string(w.Text))
		}
	})
	return list
}

func TestTextsAreTokenized(t *testing.T) {
	long := strings.Repeat("x", maxTokenBytes)
	for _, test := range []struct{ analyzer, text, want string }{
		{Standard, "", ""},
		{Standard, " .,;\n", ""},
		{Standard, "Read a file, line by line.", "read a file line by line"},
		{Standard, "bufio.Scanner's read_file(x) costs 3.50 €", "bufio scanner s =bufioscanners read file =readfile x costs 3 50 =3.50"},
		{Standard, "ÉCOLE Straße naïve 2ᵉ Ελλάδα", "école ~ecole strasse naïve ~naive 2e ελλαδα"},
		{Standard, "x" + long + "y", long + " xy"},
		{Standard, "Go東京タワー and 日本", "go 東 京 =東京 た =京た わ =たわ ー =わー and 日 本 =日本"},
		{Standard, "\xff\xfebroken\xff utf8", "broken utf8 =utf =8"},
		{CJK, "東京都 a 京", "'東 東京 '京 京都 '都 a 京"},
		{"english", "The databases are replicating snippets, running queries", "the databa are replic snippet run queri"},
		{"german", "Die Häuser und das Haus", "die haus ~haeus und das haus"},
		{None, "nothing is indexed", ""},
	} {
		if got := strings.Join(tokens(t, test.analyzer, test.text), " "); got != test.want {
			t.Errorf("%s of %.40q:\n got %q\nwant %q", test.analyzer, test.text, got, test.want)
		}
	}
	if _, err := New("klingon"); err == nil || !strings.Contains(err.Error(), "english") {
		t.Errorf("the error for an unknown analyzer doesn't list the known ones: %v", err)
	}
}

// This fails if a release of Go has another version of Unicode, or if our own rules for characters
// change. Then nodes with the old and the new release would split texts differently. Increase
// Version, and add the new checksum to tablesOfVersion.
func TestCharacterTablesBelongToTheVersion(t *testing.T) {
	table := crc64.MakeTable(crc64.ECMA)
	var sum uint64
	for r := rune(0); r <= unicode.MaxRune; r++ {
		line := []byte{byte(lexicon.ClassOf(r))}
		if line[0] != byte(lexicon.Separator) {
			line = append(line, lexicon.Fold(string(r), nil)...)
		}
		sum = crc64.Update(sum, table, line)
	}
	if want := tablesOfVersion[Version]; sum != want {
		t.Errorf("the character tables have the checksum %#x, those of version %d have %#x (Unicode %s)", sum, Version, want, unicode.Version)
	}
}

var tablesOfVersion = map[int]uint64{
	2: 0x578f0f97c35d6899, 3: 0xcb44f73eb63eae8f, 4: 0xe44269a2fa5f1fb5, 5: 0xe44269a2fa5f1fb5, 6: 0xe44269a2fa5f1fb5,
	1706: 0xb0135cf26b78333,
}

func FuzzEach(f *testing.F) {
	f.Add("Read a file, line by line. 東京 É\xff", uint8(0))
	f.Fuzz(func(t *testing.T, s string, which uint8) {
		all := Analyzers()
		name := all[int(which)%len(all)]
		first := tokens(t, name, s)
		if second := tokens(t, name, s); !slices.Equal(first, second) {
			t.Fatalf("%s splits a text into %q and then into %q", name, first, second)
		}
		for _, w := range first {
			if w == "" || !utf8.ValidString(w) || strings.IndexByte(w, 0) >= 0 {
				t.Fatalf("%s returns the word %q", name, w)
			}
		}
	})
}

func BenchmarkEach(b *testing.B) {
	s := strings.Repeat("A quorum of the voters has to agree before an entry is committed. ", 16)
	for _, name := range []string{Standard, "english"} {
		b.Run(name, func(b *testing.B) {
			a, err := New(name)
			if err != nil {
				b.Fatal(err)
			}
			b.SetBytes(int64(len(s)))
			n := 0
			for b.Loop() {
				a.Each(s, func(Token) { n++ })
			}
		})
	}
}

// An encoded file is one long word. If the whole rest of it were looked at for each piece, this test would
// not end in time.
func TestLongWordsAreReadOnce(t *testing.T) {
	a, err := New(Standard)
	if err != nil {
		t.Fatal(err)
	}
	const size = 8 << 20
	for _, piece := range []string{"x", "X", "xY", "-", "x-", "é", "字", "0", "_x"} {
		if n := a.Count(strings.Repeat(piece, size/len(piece))); n > size {
			t.Errorf("%q: %d words", piece, n)
		}
	}
}

// The index adds the count of AppendTokens to its statistics, and subtracts that of Count.
func TestCountAgreesWithTheIndexedTokens(t *testing.T) {
	pieces := []string{
		"word", "I", "readFile", "007", "3.10", "C++", " ", " ", "é", "東京",
		strings.Repeat("a", maxTokenBytes-1), strings.Repeat("B", maxTokenBytes),
		strings.Repeat("I", maxTokenBytes-1), // twice as long in Turkish lower case
	}
	random := rand.New(rand.NewPCG(1, 2))
	for _, name := range Analyzers() {
		a, err := New(name)
		if err != nil {
			t.Fatal(err)
		}
		for range 2000 {
			var s strings.Builder
			for range random.IntN(8) {
				s.WriteString(pieces[random.IntN(len(pieces))])
				for range random.IntN(3) {
					s.WriteByte(byte(random.IntN(utf8.RuneSelf)))
				}
			}
			_, indexed := a.AppendTokens(nil, "", s.String())
			if got := a.Count(s.String()); got != indexed.Count {
				t.Fatalf("%s counts %d tokens in %q, but indexes %d", name, got, s.String(), indexed.Count)
			}
		}
	}
}
