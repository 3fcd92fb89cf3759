package text

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func corrected(t *testing.T, ix *Index, query string) string {
	t.Helper()
	unknown, err := ix.UnknownWords(t.Context(), query)
	if err != nil {
		t.Fatal(err)
	}
	return Correct(query, unknown)
}

func TestTyposAreCorrected(t *testing.T) {
	texts := []string{
		"Caroline will receive the painting", "a house", "a house and a mouse", "the education of communities",
		"Москва und München", "two happy stories", "readFile returns version 12345 of sha256sum",
	}
	for _, analyzer := range []string{Standard, "english"} {
		ix := indexOf(t, analyzer, texts...)
		for query, want := range map[string]string{
			"recieve":                      "receive",
			"receeive":                     "receive",
			"recive":                       "receive",
			"receuve":                      "receive",
			"hapy":                         "happy",
			"eceive":                       "receive",
			"erceive":                      "receive",
			"pianting paintnig":            "painting painting",
			"educaton stoires":             "education stories",
			"Who is Carolien's (verison)?": "Who is Caroline's (version)?",
			"bouse":                        "house", // which is in more snippets than mouse
			"Мосвка, Münhcen":              "Москва, München",
			`recieve "recieve" recieve`:    `receive "recieve" receive`,
		} {
			if got := corrected(t, ix, query); got != want {
				t.Errorf("%s: %q is corrected to %q, want %q", analyzer, query, got, want)
			}
		}
		for _, query := range []string{
			"mouse", "mouses", "painted", "Munchen", // the snippets have these in some form
			"those",        // a stop word
			"twoo", "wilk", // their corrections would be too short
			"recievv", // two edits
			"12346", "sha257sum", "recieve2", "readFlie", "RECIEVE", "recieve_it", "recieve-it", "os.recieve",
			"recieve()", "@recieve", "--recieve", "/recieve", "`recieve`", "`we recieve it`",
			`"recieve"`, `"will recieve the"`, `-"will recieve the"`, "“will recieve the”",
			`"will recieve`, "+recieve", "-recieve", "recieve*",
		} {
			if got := corrected(t, ix, query); got != query {
				t.Errorf("%s: %q is corrected to %q", analyzer, query, got)
			}
		}
	}
}

func TestTyposInOtherLanguages(t *testing.T) {
	for _, test := range []struct{ analyzer, content, query, want string }{
		{"german", "Die Rechnungen der Kunden", "Rechnugnen Kudnen", "Rechnungen Kunden"},
		{"french", "les élèves travaillent", "travailent", "travaillent"},
		{"russian", "новые документы", "докмуенты", "документы"},
	} {
		if got := corrected(t, indexOf(t, test.analyzer, test.content), test.query); got != test.want {
			t.Errorf("%s: %q is corrected to %q, want %q", test.analyzer, test.query, got, test.want)
		}
	}
}

func TestNamesAreNotCorrectedToOtherNames(t *testing.T) {
	for _, analyzer := range []string{Standard, "english"} {
		for typed, stored := range map[string]string{
			"Mario": "Maria", "Marta": "Maria", "Bryan": "Brian", "Julia": "Julian", "Daniela": "Daniel",
			"Ireland": "Iceland", "Christina": "Christian", "Karin": "Karen", "Gambia": "Zambia",
			"Jason": "Mason", "Francesco": "Francisco", "Марина": "Карина",
		} {
			ix := indexOf(t, analyzer, stored+" is here.", "Write to "+strings.ToLower(stored)+"@example.com")
			for _, query := range []string{"Is " + typed + " here?", strings.ToLower(typed)} {
				if got := corrected(t, ix, query); got != query {
					t.Errorf("%s: %q is corrected to %q", analyzer, query, got)
				}
			}
		}
		ix := indexOf(t, analyzer, "Melanie, Martina, Maria and Caroline",
			"Budget", "The meter", "Paint it", "red paint")
		for query, want := range map[string]string{
			"Marina Marisa":   "Marina Marisa",
			"Peter":           "Peter",
			"Mleanie melnaie": "Melanie Melanie",
			"Melsnie":         "Melanie",
			"Mellanie":        "Melanie",
			"Carolne":         "Caroline",
			"budgt":           "Budget",
			"oaint Piant":     "paint paint",
		} {
			if got := corrected(t, ix, query); got != want {
				t.Errorf("%s: %q is corrected to %q, want %q", analyzer, query, got, want)
			}
		}
	}
}

func TestAWordIsANameOnlyIfNoShardHasItInLowerCase(t *testing.T) {
	unknown := func(content string) []UnknownWord {
		list, err := indexOf(t, Standard, content).UnknownWords(t.Context(), "oaint")
		if err != nil {
			t.Fatal(err)
		}
		return list
	}
	for other, want := range map[string]string{"Paint": "", "nothing": "", "red paint": "paint"} {
		a, b := unknown("Paint it"), unknown(other)
		ab, ba := UnknownToBoth(a, b)[0], UnknownToBoth(b, a)[0]
		if ab.Correction() != want || ba.Correction() != want {
			t.Errorf("with %q in the other shard: %+v and %+v, want the correction %q", other, ab, ba, want)
		}
	}
}

func TestDeletedSnippetsDontCountForTypos(t *testing.T) {
	ix := indexOf(t, Standard, "house", "house", "mouse", "louse")
	ix.Position = 1
	for _, number := range []uint64{0, 1, 3} {
		ix.Tombstones.Mark(number, ix.Position)
	}
	if got := corrected(t, ix, "bouse louse"); got != "mouse mouse" {
		t.Errorf("the query is corrected to %q", got)
	}
}

// editDistance is the textbook algorithm for the optimal string alignment distance.
func editDistance(a, b []rune) int {
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			if d[i][j] = i + j; i == 0 || j == 0 {
				continue
			}
			replace := 1
			if a[i-1] == b[j-1] {
				replace = 0
			}
			d[i][j] = min(d[i-1][j]+1, d[i][j-1]+1, d[i-1][j-1]+replace)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				d[i][j] = min(d[i][j], d[i-2][j-2]+1)
			}
		}
	}
	return d[len(a)][len(b)]
}

func TestNeighboursAreTheWordsAtEditDistanceOne(t *testing.T) {
	r, letters := rand.New(rand.NewPCG(1, 1)), []rune("abéèя") // é and è share their first byte
	word := func() string {
		w := make([]rune, 2+r.IntN(5))
		for i := range w {
			w[i] = letters[r.IntN(len(letters))]
		}
		return string(w)
	}
	v, all := NewVocabulary(Standard), make([]string, 1000)
	for i := range all {
		all[i] = word()
		v.Add(all[i])
	}
	slices.Sort(all)
	all = slices.Compact(all)
	for range 200 {
		query := word()
		want := slices.DeleteFunc(slices.Clone(all), func(w string) bool {
			return editDistance([]rune(query), []rune(w)) != 1
		})
		if got := v.neighbours(query); !slices.Equal(got, want) {
			t.Fatalf("the neighbours of %q are %q, want %q", query, got, want)
		}
	}
}

func FuzzCorrect(f *testing.F) {
	for _, s := range []string{"recieve `a", `+"x (Carolien’s) -`, "\xffreceive ﬃﬃﬃﬃﬃ", strings.Repeat("ﷺ", 40),
		strings.Repeat("\u00ad", 6), "éééééé İİİİİİ"} {
		f.Add(s, "receive caroline ééééé", uint8(0))
	}
	f.Fuzz(func(t *testing.T, query, content string, which uint8) {
		all := slices.DeleteFunc(Analyzers(), func(name string) bool { return name == None })
		for _, name := range []string{Standard, all[int(which)%len(all)]} {
			ix := indexOf(t, name, content)
			if got := corrected(t, ix, query); got != query && len(ranked(t, name, got, content)) == 0 &&
				!strings.ContainsAny(query, "+-") {
				t.Errorf("%s: %q is corrected to %q, which doesn't find %q", name, query, got, content)
			}
		}
	})
}
