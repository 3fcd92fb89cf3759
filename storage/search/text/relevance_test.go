package text

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"testing"
)

// ranked returns the indexes of the texts that a query finds, best first.
func ranked(t *testing.T, analyzer, query string, texts ...string) []int {
	t.Helper()
	ix := indexOf(t, analyzer, texts...)
	var hits []Hit
	if err := ix.Search(t.Context(), parsed(t, ix, query), math.MaxInt, func(found []Hit) {
		hits = append(hits, found...)
	}); err != nil {
		t.Fatalf("%q: %v", query, err)
	}
	slices.SortStableFunc(hits, func(a, b Hit) int { return cmp.Compare(b.Score, a.Score) })
	var list []int
	for _, hit := range hits {
		list = append(list, int(hit.Number))
	}
	return list
}

// What people type must find what they mean, however text and query are written. Each row has a text and queries
// that find it.
func TestQueriesFindTheText(t *testing.T) {
	for _, test := range []struct {
		analyzer, text string
		queries        []string
	}{
		// Letters that look the same, or are the same to people.
		{Standard, "Lebenslauf für Bewerber", []string{"fu\u0308r", "FÜR", "ｆüｒ"}},
		{Standard, "rec\u0327u du cafe\u0301", []string{"reçu", "café", "CAFÉ"}},
		{Standard, "Đà Nẵng", []string{"Na\u0306\u0303ng", "nẵng", "đà"}},
		{Standard, "ﬁnal oﬃce plan", []string{"final", "office"}},
		{Standard, "ＡＰＩ ｋｅｙ １２３", []string{"api", "key", "123"}},
		{Standard, "un cœur d'or", []string{"coeur", "cœur"}},
		{Standard, "\ufeffhel\u00adlo wor\u200bld \u200eright", []string{"hello", "world", "right"}},
		{Standard, "HAUPTSTRASSE 5", []string{"Hauptstraße", "hauptstrasse"}},
		{"german", "HAUPTSTRASSE 5", []string{"Hauptstraße", "hauptstrasse"}},
		{Standard, "ΟΔΗΓΟΣ ΧΡΗΣΗΣ", []string{"οδηγος", "οδηγός", "χρήσης"}},
		{"turkish", "ISPARTA GÜLÜ, API", []string{"ısparta", "gülü", "api"}},
		{"turkish", "İZMİR LİMANI", []string{"izmir", "İzmir"}},
		{"turkish", "SIĞINMA HAKKI", []string{"sığınma"}},
		{Standard, "İstanbul, Isparta", []string{"istanbul", "ISTANBUL", "ısparta"}},
		{Standard, "El café está en Łódź, smørrebrød", []string{"cafe", "esta", "lodz", "smorrebrod", "CAFÉ"}},
		{Standard, "Da Nang, reunion", []string{"Đà Nẵng", "reunión"}},
		{"french", "les élèves", []string{"eleves", "élève", "é*"}},
		{"french", "un café, des informations", []string{"café*", "cafe*", "informations*", "inf*"}},
		{"spanish", "La información del teléfono", []string{"informacion", "informaciones", "telefono"}},
		{"spanish", "la informacion del telefono", []string{"información", "teléfono"}},
		{"portuguese", "Não é uma informação", []string{"nao", "informacao", "informações"}},
		{"romanian", "Informațiile din București", []string{"informatii", "informaţii", "bucurești", "Bucureşti"}},
		{"arabic", "المدرسة الجديدة", []string{"مدرسة", "مدرسه", "المدرسه", "جديد"}},
		{"arabic", "المدرسه", []string{"مدرسة", "المدرسة"}},
		{Standard, "Jürgen Müller aus Köln, Århus", []string{"Juergen", "Mueller", "Muller", "KOELN", "aarhus"}},
		{Standard, "Juergen Mueller aus Koeln", []string{"Jürgen", "Müller", "köln"}},
		{"german", "Die Größe der Schlüssel", []string{"Groesse", "Schluessel", "schlussel"}},
		{Standard, "أحمد في مدرسة, کتابی", []string{"احمد", "مدرسه", "كتابي"}},
		{Standard, "комп'ютер", []string{"компʼютер", "комп’ютер", "комп'ютер"}},
		{Standard, "ёлка и за\u0301мок", []string{"елка", "Ёлка", "замок"}},
		{Standard, "كِتَاب جديد", []string{"كتاب", "جـديد"}},
		{Standard, "שָׁלוֹם", []string{"שלום"}},
		{Standard, "हिन्दी में २०२६", []string{"हिन्दी", "2026"}},

		// Singular and plural.
		{Standard, "Refunds for policies, boxes and a café", []string{"refund", "policy", "box", "cafés"}},
		{Standard, "one refund, one policy, one box", []string{"refunds", "policies", "boxes"}},
		{"portuguese", "opções, relações, papéis, mensagens", []string{"opção", "opcao", "relação", "papel", "mensagem"}},
		{"spanish", "las ciudades, dos luces", []string{"ciudad", "luz"}},
		{"dutch", "fietsen, huizen en brieven", []string{"fiets", "huis", "brief"}},
		{"turkish", "müşteriler, faturalar", []string{"müşteri", "fatura"}},
		{"romanian", "clienții", []string{"client", "clienți"}},

		// Scripts without spaces between words, and words of other scripts beside them.
		{Standard, "ร้านนี้ขายกาแฟเย็นและขนมปัง", []string{"กาแฟ", "ขนมปัง"}},
		{Standard, "ຂ້ອຍມັກດື່ມກາເຟຕອນເຊົ້າ", []string{"ກາເຟ"}},
		{Standard, "ខ្ញុំចូលចិត្តកាហ្វេពេលព្រឹក", []string{"កាហ្វេ"}},
		{Standard, "မနက်တိုင်းကော်ဖီသောက်တယ်", []string{"ကော်ဖီ"}},
		{Standard, "학교에서 집으로 간다", []string{"학교", "집", "학교는", "\u1112\u1161\u11a8\u1100\u116d"}},
		{Standard, "東京都のｶﾞｲﾄﾞ", []string{"京", "東京", "ガイド", "カ\u3099イト\u3099"}},
		{CJK, "東京都のｶﾞｲﾄﾞ", []string{"京", "都", "東京", "ガイド", "カ\u3099イト\u3099"}},
		{Standard, "ラーメン", []string{"らーめん"}},
		{Standard, "ユーザーIDを入れる", []string{"ID"}},
		{CJK, "ユーザーIDを入れる", []string{"ID", "ユーザー"}},
		{Standard, "먼저 API를 호출한다", []string{"API", "호출"}},
		{Standard, "ใช้APIนี้ก่อน", []string{"API"}},

		// Names in code and numbers, as a whole and by their parts.
		{Standard, "call readFile here", []string{"readFile", "readfile", "read_file", "read file", "file", `"call readFile here"`}},
		{Standard, "call read_file here", []string{"readFile", "readfile", "read_file", "read-file", "file", `"read file"`}},
		{Standard, "HTTPServer and parseJSONBody", []string{"server", "http", "json", "body", "httpserver"}},
		{Standard, "bufio.Scanner reads", []string{"bufio", "scanner", "bufio.Scanner"}},
		{Standard, "all PDFs, by IDs", []string{"pdf", "id", "ids"}},
		{Standard, "utf-8 and python3 with 10GB", []string{"utf8", "UTF 8", "python", "python 3", "10 gb"}},
		{Standard, "your e-mail, by WiFi", []string{"email", "Wi-Fi", "wifi"}},
		{Standard, "costs 1,250,000 a year", []string{"1250000", "1.250.000"}},
		{Standard, "width 1920x1080, order 000123", []string{"1920 × 1080", "1080", "123", "000123"}},
		{Standard, "OAuth2, PostgreSQL15 on an iPhone15", []string{"oauth", "OAuth 2", "postgresql", "iphone", "iPhone 15"}},
		{Standard, "frame 10x15cm", []string{"10x15", "10 x 15 cm", "15cm"}},
		{Standard, "paid 1,250.00, then 12.345,67 and 1\u202f000,5",
			[]string{"1250", "1.250,00", "12345.67", "12345", "1000", "1000.5"}},
		{Standard, "ISBN 978-3-16-148410-0, call 555-0142", []string{"9783161484100", "5550142"}},
		{Standard, "ISBN 9783161484100", []string{"978-3-16-148410-0"}},
		{Standard, "Deployed 🚀 with ❤️ and 👍🏽", []string{"🚀", "❤", "❤️", "👍", "👍🏿", "👩\u200d🚀", `"deployed with"`}},
		{Standard, "O'Reilly says it's fine", []string{"oreilly", "O’Reilly", "its"}},
		{Standard, "on 2026-10-03T08:00", []string{"2026-10-03", "2026/10/03"}},

		// Queries aren't syntax.
		{Standard, "git commit --amend", []string{"what does --amend do", "-amend", "--amend"}},
		{Standard, "from -40 to 85 degrees", []string{"-40", "at -40 °C", "+85"}},
		{Standard, "written in C++", []string{"C++", "a C++ compiler", "c"}},
		{Standard, "I don't know", []string{"don't", "don’t", "dont' know"}},
		{Standard, "a 24 inch monitor", []string{`24" monitor`, `24" or 27" monitor`, `"monitor`, `monitor"`, "“monitor", "'monitor'"}},
		{Standard, "the quick brown fox", []string{`"brown quick"`, "“quick brown”", "„quick brown“", "«fox»", "qui*", "+fox"}},
		{Standard, "hello\x00there o\x00ers", []string{"there", `"hello there"`}},
	} {
		for _, query := range test.queries {
			if len(ranked(t, test.analyzer, query, test.text)) == 0 {
				t.Errorf("%s: %q doesn't find %q", test.analyzer, query, test.text)
			}
		}
	}
}

// Each row has a query, the text that it means, and others that must not be before it.
func TestTheTextThatWasMeantIsFirst(t *testing.T) {
	for _, test := range []struct {
		query string
		texts []string
	}{
		{"release 3.10", []string{"notes about release 3.10 here", "notes about release 10.3 here", "notes about release 3.1 here"}},
		{"release 1.10.1", []string{"release 1.10.1", "release 10.1.10", "release 1.1.10"}},
		{"on 03.10.2026", []string{"due on 03.10.2026", "due on 10.03.2026"}},
		{"on 3/10/2026", []string{"due on 03.10.2026", "due on 10.03.2026"}},
		{"gateway 10.0.7.21", []string{"gateway 10.0.7.21", "gateway 10.7.0.21"}},
		{"part 12-5040", []string{"part 12-5040", "part 5040-12"}},
		{"at 10:30", []string{"begins at 10:30", "begins at 30:10"}},
		{"v2.11", []string{"version 2.11", "version 11.2"}},
		{"C++ compiler", []string{"a compiler for C++", "a compiler for C"}},
		{"C# compiler", []string{"a compiler for C#", "a compiler for C"}},
		{"ls -la files", []string{"type ls -la to see files", "a list of files"}},
		{"probe at -40", []string{"a probe for -40 degrees", "a probe for 40 degrees"}},
		{`"quick brown"`, []string{"the quick brown fox", "the brown quick fox"}},
		{"readFile", []string{"call read_file", "read the other file"}},
		{"año", []string{"el año pasado", "el ano pasado"}},
		{"$1299.99", []string{"for $1,299.99 only", "for $5.99 only", "for $99 only"}},
		{"北京大学", []string{"我在北京大学图书馆", "我在大学北京图书馆"}},
		{"refund", []string{"the refund is here", "the refunds are here", "the refusal is here"}},
		{"iphone15", []string{"an iPhone 15", "an iPhone 14", "a phone 15"}},
	} {
		for _, reversed := range []bool{false, true} { // equal scores must not pass by their order
			texts, want := slices.Clone(test.texts), 0
			if reversed {
				slices.Reverse(texts)
				want = len(texts) - 1
			}
			if got := ranked(t, Standard, test.query, texts...); len(got) == 0 || got[0] != want {
				t.Errorf("%q finds %v of %q, want %d first", test.query, got, texts, want)
			}
		}
	}
}

// Some people type accents and some don't, so a collection has both.
func TestTextsWithAndWithoutAccents(t *testing.T) {
	texts := []string{"Jose Garcia pidio un cafe", "José García pidió un café", "Ana bebió té"}
	for query, want := range map[string][]int{"José García": {1, 0}, "café": {1, 0}, "+café": {1}, "ana": {2}} {
		if got := ranked(t, Standard, query, texts...); !slices.Equal(got, want) {
			t.Errorf("%q finds %v, want %v", query, got, want)
		}
	}
}

func TestOperators(t *testing.T) {
	texts := []string{"coffee with sugar", "coffee with milk", "tea with milk", "run ls -la now", "la la land", "room 7", "room 8"}
	for _, test := range []struct {
		query string
		want  []int
	}{
		{"coffee -sugar", []int{1}},
		{"+coffee milk", []int{0, 1}},
		{`coffee -"with milk"`, []int{0}},
		{"cof*", []int{0, 1}},
		{"ls land -la", []int{3}},
		{"+room +7", []int{5}},
		{"room +7", []int{5, 6}},
		{`"tea with"`, []int{0, 1, 2}},
		{`+"tea with"`, []int{2}},
	} {
		got := ranked(t, Standard, test.query, texts...)
		slices.Sort(got)
		if !slices.Equal(got, test.want) {
			t.Errorf("%q finds %v, want %v", test.query, got, test.want)
		}
	}
	if got := ranked(t, CJK, "サーバー", "コーヒーのメニュー"); len(got) > 0 {
		t.Error("a server is found in a menu with coffee")
	}
}

func TestOperatorsTellSymbolsAndIdentifiersApart(t *testing.T) {
	languages := []string{"a C++ developer", "a C# developer", "a C developer", "developer: C++17, gcc -c",
		"an ASP.NET developer", "a developer on the net", "count++"}
	code := []string{"def before_request(f)", "@app.before_request", "onBeforeRequest()", "before you request it",
		"request before", "before_send(request)", "load_databases"}
	for _, test := range []struct {
		texts []string
		query string
		want  []int
	}{
		{languages, "developer -C++", []int{1, 2, 4, 5}},
		{languages, `developer -"c++"`, []int{1, 2, 4, 5}},
		{languages, "+C++", []int{0, 3}},
		{languages, "+C++17", []int{3}},
		{languages, "+C#", []int{1}},
		{languages, "+developer +C -gcc", []int{2}},
		{languages, "developer -C", []int{0, 1, 3, 4, 5}},
		{languages, `+"C# developer"`, []int{1}},
		{languages, "+.NET", []int{4}},
		{languages, "+net -.NET", []int{5}},
		{languages, "+count", []int{6}},
		{code, "+before_req*", []int{0, 1, 2}},
		{code, "+app.before_r*", []int{1}},
		{code, "before -before_req*", []int{3, 4, 5}},
		{code, "+load_databases*", []int{6}},
	} {
		for _, analyzer := range []string{Standard, englishName} {
			got := ranked(t, analyzer, test.query, test.texts...)
			slices.Sort(got)
			if !slices.Equal(got, test.want) {
				t.Errorf("%s: %q finds %v, want %v", analyzer, test.query, got, test.want)
			}
		}
	}
}

func TestTitles(t *testing.T) {
	a, _ := New(Standard)
	titles := []string{"Parental leave", "Travel", "", "Leave it, parental advisory", "Tea", "Tea"}
	texts := []string{"Up to 14 months, seven weeks ahead.", "Trips for children: see parental leave.", "parental things", "nothing", "# Tea\n\nis green", "It is black here"}
	d, total := NewDelta(0), 0
	for i, s := range texts {
		_, tokens := a.AppendTokens(nil, titles[i], s)
		d.Add(uint64(i), 1, tokens)
		total += tokens.Count
	}
	ix := &Index{
		Analyzer: a, Tombstones: NewTombstones(), Snippets: uint64(len(texts)), Tokens: uint64(total),
		Parts: []Part{whole(d)},
		Text:  func(number uint64) (string, error) { return texts[number], nil },
		Title: func(number uint64) (string, error) { return titles[number], nil },
	}
	for _, test := range []struct {
		query string
		want  []uint64
	}{
		{"leave", []uint64{3, 0, 1}},
		{"tea", []uint64{4, 5}}, // the title is in one text already
		{`+"parental leave"`, []uint64{0, 1}},
		{"parental -travel", []uint64{3, 2, 0}},
		{"paren* +ahead", []uint64{0}},
	} {
		var hits []Hit
		q := Parse(a, test.query)
		err := ix.Search(t.Context(), q, math.MaxInt, func(found []Hit) {
			hits = append(hits, found...)
		})
		slices.SortFunc(hits, func(a, b Hit) int { return cmp.Compare(b.Score, a.Score) })
		var got []uint64
		for _, hit := range hits {
			got = append(got, hit.Number)
		}
		if err != nil || !slices.Equal(got, test.want) {
			t.Errorf("%s finds %v, %v; want %v", test.query, got, err, test.want)
		}
		if q.In(a, "Coffee") || !q.In(a, titles[test.want[0]]) {
			t.Errorf("%s: matches are reported in the wrong titles", test.query)
		}
	}
}

func TestStopWords(t *testing.T) {
	for _, test := range []struct{ analyzer, query, content string }{
		{Standard, "When is the departure?", "departure"},
		{"english", "what does the captain do", "captain"},
		{"german", "Ist das die Abfahrt?", "abfahrt"},
		{"arabic", "أين كانت المدرسة", "أين المدرسة"},
	} {
		a, _ := New(test.analyzer)
		content := ParsePlain(a, test.content)
		for _, c := range Parse(a, test.query).Clauses {
			same := func(other Clause) bool { return other.Terms[0] == c.Terms[0] }
			if c.StopWord == slices.ContainsFunc(content.Clauses, same) {
				t.Errorf("%s: %q is taken for the wrong kind of word", test.analyzer, c.Terms[0])
			}
		}
	}
	if got := ranked(t, Standard, "when is the departure?", "Departure: at nine from platform seven",
		"When it rains, the tap drips", "the end is near", "this is the start"); got[0] != 0 {
		t.Errorf("stop words outweigh the content word: %v", got)
	}
	for _, name := range Analyzers() {
		if n := len(stopWords()[name]); n < 50 && name != None && name != "tamil" {
			t.Errorf("%s has only %d stop words", name, n)
		}
	}
}

func FuzzTextsFindThemselves(f *testing.F) {
	for _, s := range []string{`+a -b "c d" e* --f -40 "x`, "don't 3.10 000123 1920x1080", "“a b” 東京* éa' ʼ", `-"" +* -a- .net c++`, "كتاب 학교 ไทย*"} {
		f.Add(s, "a title", uint8(0))
	}
	f.Fuzz(func(t *testing.T, s, title string, which uint8) {
		all := slices.DeleteFunc(Analyzers(), func(name string) bool { return name == None })
		name := all[int(which)%len(all)]
		a, err := New(name)
		if err != nil {
			t.Fatal(err)
		}
		_, tokens := a.AppendTokens(nil, title, s)
		d := NewDelta(0)
		d.Add(0, 1, tokens)
		ix := &Index{Analyzer: a, Tombstones: NewTombstones(), Snippets: 1, Tokens: uint64(tokens.Count),
			Parts: []Part{whole(d)},
			Text:  func(uint64) (string, error) { return s, nil },
			Title: func(uint64) (string, error) { return title, nil },
		}
		found := false
		search := func(q *Query) {
			if err := ix.Search(t.Context(), q, 1, func([]Hit) { found = true }); err != nil {
				t.Fatal(err)
			}
			Highlight(a, q, s)
		}
		search(Parse(a, s)) // may exclude words
		found = false
		if search(ParsePlain(a, s)); !found && tokens.Count > 0 {
			t.Fatalf("%s doesn't find %q", name, s)
		}
	})
}

// A query with more than maxRanked optional terms keeps the rarest, wherever they are. Other terms don't count.
func TestLongQueriesKeepTheirRarestTerms(t *testing.T) {
	var words []string
	for i := range maxRanked {
		words = append(words, "w"+string(rune('a'+i/26))+string(rune('a'+i%26))+"x")
	}
	many := strings.Join(words, " ")
	if got := ranked(t, Standard, many+" zebra", many, many, "zebra"); !slices.Contains(got, 2) {
		t.Errorf("the rarest word comes last, and the query finds %v", got)
	}
	excluded := "common -" + strings.Join(words, " -")
	if got := ranked(t, Standard, excluded, many, "common", "common"); len(got) != 2 {
		t.Errorf("with many excluded words, the query finds %v", got)
	}
}
