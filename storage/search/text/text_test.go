package text

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// decodeGroups appends the groups of a chunk.
func decodeGroups(value []byte, groups []Group) ([]Group, error) {
	err := EachOwner(value, func(owner uint32, body []byte) error {
		postings, err := decodePostings(body, nil)
		groups = append(groups, Group{Owner: owner, Postings: postings})
		return err
	})
	return groups, err
}

// whole returns all snippets of a delta as a part.
func whole(d *Delta) Part { return d.Range(d.First, d.First+uint64(d.Snippets()), nil) }

// postingsOf returns the postings of a term in a part.
func postingsOf(t *testing.T, part Part, term string) []Posting {
	t.Helper()
	list, err := part.Postings(term, new(Arena))
	if err != nil {
		t.Fatal(err)
	}
	return list.appendTo(nil)
}

func TestQueriesAreParsed(t *testing.T) {
	a, _ := New(Standard)
	for _, test := range []struct{ in, want string }{
		{"", ""},
		{"read a File", "read a file"},
		{"+read -line", "+read ~-line -line"},
		{`say "a file" +"b c" -"d e"`, `say "a file" a file +"b c" -"d e"`},
		{"bufio.Scan* scan*", `"bufio scan"* bufio scan bufioscan scan*`},
		{"+C# -C++ -.NET", "+c# -c++ -.net"},
		{"ls -a, sed -i", "ls ~-a -a sed ~-i -i"},
		{"+bufio.Scanner", `+"bufio scanner"`},
		{"C++ - a + b * well-known", "c c++ a b well known wellknown"},
		{`5" or "6`, "5 or 6"},
		{`"" "`, ""},
		{"the The THE", "the×3"},
	} {
		q := Parse(a, test.in)
		if got := describe(q); got != test.want {
			t.Errorf("%q is parsed as %q, want %q", test.in, got, test.want)
		}
	}
}

func TestWantedLeavesOutWhatAQueryExcludes(t *testing.T) {
	for query, want := range map[string]string{
		"production server -gunicorn":         "production server",
		`-old +new -"two words" "a -b" -pre*`: `new "a -b"`,
		"-all":                                "",
		"+room -7":                            "room",
		" commit --amend at -40, +1 a-b ":     " commit --amend at -40, +1 a-b ",
		"what does ls -a do?":                 "what does ls do?",
		"two lines\n-one":                     "two lines",
	} {
		if got := Wanted(query); got != want {
			t.Errorf("%q wants %q, not %q", query, want, got)
		}
	}
}

func describe(q *Query) string {
	var list []string
	for _, c := range q.Clauses {
		s := c.spelling()
		if len(c.Terms) > 1 {
			s = `"` + s + `"`
		}
		if c.Prefix {
			s += "*"
		}
		if c.OverridesNot {
			s = "~" + s
		}
		if c.Must {
			s = "+" + s
		}
		if c.Not {
			s = "-" + s
		}
		if c.Times > 1 {
			s += fmt.Sprintf("×%d", c.Times)
		}
		list = append(list, s)
	}
	return strings.Join(list, " ")
}

func TestQueryTermsAreHighlighted(t *testing.T) {
	a, _ := New("english")
	long := strings.Repeat("other words without meaning ", 20)
	for _, test := range []struct {
		query, text string
		want        []string
	}{
		{"nothing", "a text", nil},
		{"reading", "It reads <b>lines</b>", []string{"It <em>reads</em> &lt;b&gt;lines&lt;/b&gt;"}},
		{"quorum -voter", long + "a quorum of voters" + long,
			[]string{"… other words without meaning other words without meaning a <em>quorum</em> of voters" + "other words without meaning other words without …"}},
	} {
		q := Parse(a, test.query)
		if got := Highlight(a, q, test.text); !slices.Equal(got, test.want) {
			t.Errorf("%q:\n got %q\nwant %q", test.query, got, test.want)
		}
	}
}

func TestPostingsAreTheSameAfterEncodingAndDecoding(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var groups []Group
	for owner := uint32(0); owner < 300; owner += 1 + r.Uint32N(5) {
		size := r.IntN(20)
		if r.IntN(20) == 0 {
			size = 20_000
		}
		g := Group{Owner: owner}
		number := r.Uint64N(1 << 40)
		for range size {
			number += 1 + r.Uint64N(300)
			g.Postings = append(g.Postings, Posting{Number: number, Count: 1 + r.Uint32N(3), Length: r.Uint32N(500)})
		}
		if size > 0 {
			groups = append(groups, g)
		}
	}
	var chunks []Chunk
	EncodeChunks(groups, func(c Chunk) {
		if len(c.Value) > chunkBytes+chunkBytes/2 {
			t.Errorf("a chunk has %d bytes", len(c.Value))
		}
		c.Value = slices.Clone(c.Value)
		chunks = append(chunks, c)
	})
	if len(chunks) < 10 {
		t.Fatalf("the postings fill only %d chunks, the test needs 10", len(chunks))
	}
	var got []Group
	for _, c := range chunks {
		groups, err := decodeGroups(c.Value, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, g := range groups {
			if n := len(got); n > 0 && got[n-1].Owner == g.Owner {
				got[n-1].Postings = append(got[n-1].Postings, g.Postings...)
			} else {
				got = append(got, g)
			}
		}
		last := got[len(got)-1]
		if c.LastOwner != last.Owner || c.LastNumber != last.Postings[len(last.Postings)-1].Number {
			t.Errorf("a chunk claims to end with owner %d, number %d", c.LastOwner, c.LastNumber)
		}
	}
	if !slices.EqualFunc(got, groups, func(a, b Group) bool { return a.Owner == b.Owner && slices.Equal(a.Postings, b.Postings) }) {
		t.Error("the decoded postings differ from the encoded ones")
	}
}

func TestTombstones(t *testing.T) {
	r := NewTombstones()
	for _, n := range []uint64{0, 5, 1023, 1024, 90_000} {
		r.Mark(n, 10+n)
	}
	if r.Has(5, 14) || !r.Has(5, 15) || r.Has(6, 99) || r.Has(1<<40, 99) {
		t.Error("Has is wrong for a snippet")
	}
	next := r.Without(0, 1024, 100)
	if next.Has(0, 1000) || next.Has(5, 1000) || !next.Has(1023, 2000) || !next.Has(1024, 2000) || !next.Has(90_000, 1<<40) {
		t.Error("Without returns the wrong snippets")
	}
	if !r.Has(5, 15) {
		t.Error("Without changed the original")
	}
	for _, position := range []uint64{9, 14, 1034, 1 << 40} {
		for _, word := range []uint64{^uint64(0), 0x5555555555555555} {
			for base := uint64(0); base < 100_000; base += blockSize {
				var snippets blockBitmap
				want := 0
				for at := range uint64(blockSize) {
					if snippets[at/64] = word; word>>(at%64)&1 == 1 && next.Has(base+at, position) {
						want++
					}
				}
				if got := next.countAmong(base, &snippets, position); got != want {
					t.Errorf("at %d, %d snippets of block %d are deleted, want %d", position, got, base/blockSize, want)
				}
			}
		}
	}
}

func TestPostingsAreSorted(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 1))
	for _, size := range []int{0, 1, 10, 500, 3000} {
		const from, to = 1000, 6000
		var list []Posting
		for _, number := range r.Perm(to - from)[:size] {
			list = append(list, Posting{Number: from + uint64(number), Count: r.Uint32()})
		}
		want := slices.SortedFunc(slices.Values(list), func(a, b Posting) int { return cmp.Compare(a.Number, b.Number) })
		if got := Sorted(list, from, to); !slices.Equal(got, want) {
			t.Errorf("%d postings are not sorted", size)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(`+a -"b c" d* "`, "a b c d")
	f.Fuzz(func(t *testing.T, query, s string) {
		a, _ := New(Standard)
		q := Parse(a, query)
		for _, c := range q.Clauses {
			if len(c.Terms) == 0 || c.Times < 1 || c.Must && c.Not {
				t.Fatalf("%q is parsed as %+v", query, c)
			}
		}
		Highlight(a, q, s)
		if wanted := Wanted(query); len(wanted) > len(query) {
			t.Fatalf("%q wants %q", query, wanted)
		}
	})
}

func FuzzDecodeChunk(f *testing.F) {
	EncodeChunks([]Group{{Owner: 3, Postings: []Posting{{Number: 7, Count: 1, Length: 9}, {Number: 900, Count: 300, Length: 1000}}}},
		func(c Chunk) { f.Add(c.Value) })
	f.Fuzz(func(t *testing.T, value []byte) {
		_, whole := DecodeChunk(value, nil)
		span := OwnerSpan{Chunks: value}
		skips := span.AddSkips()
		_, some := span.AppendPostings(nil, []uint32{3, 200})
		for _, err := range []error{whole, skips, some} {
			if err != nil && (whole == nil || !errors.Is(err, errPostings)) {
				t.Fatal(err)
			}
		}
	})
}

func TestDeltaFindsEachOfManyTerms(t *testing.T) {
	a, err := New(Standard)
	if err != nil {
		t.Fatal(err)
	}
	d := NewDelta(5)
	for i := range 1000 {
		_, tokens := a.AppendTokens(nil, "", fmt.Sprintf("w%d w%d all", i, i))
		d.Add(uint64(5+i), 1, tokens)
	}
	for i := range 1000 {
		want := []Posting{{Number: uint64(5 + i), Count: 2, Length: 3}}
		if got := postingsOf(t, whole(d), fmt.Sprint("w", i)); !slices.Equal(got, want) {
			t.Fatalf("word %d: %v, want %v", i, got, want)
		}
	}
	if got := postingsOf(t, whole(d), "none"); len(got) > 0 {
		t.Errorf("a word that is in no snippet: %v", got)
	}
	if got := postingsOf(t, d.Range(5, 505, nil), "all"); len(got) != 500 {
		t.Errorf("a word of all snippets is in %d below 505, want 500", len(got))
	}
}
