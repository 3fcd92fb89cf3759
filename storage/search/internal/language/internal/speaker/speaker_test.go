package speaker

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestCut(t *testing.T) {
	for text, want := range map[string]string{
		"Ana: Yes: last week":          "Ana|Yes: last week",
		"Dr. Ana O'Neil: hello":        "Dr. Ana O'Neil|hello",
		"ana_91: hello":                "ana_91|hello",
		"Ольга: привет":                "Ольга|привет",
		"[2026-05-08 10:02] Ana: hi":   "Ana|hi",
		"Ana (8 May, 10:02): hi":       "Ana|hi",
		"**Ana:** hi":                  "Ana|hi",
		"**Ana**: hi":                  "Ana|hi",
		"Speaker 2: hi":                "Speaker 2|hi",
		"王伟：你好：再见":                     "王伟|你好：再见",
		"王伟:你好":                        "王伟|你好",
		"田中（10:02）：　はい":                "田中|はい",
		"Marie\u00a0: salut":           "Marie|salut",
		"\u1106\u1175\u11ab수: 네":       "민수|네",
		"温馨提示：关门":                      "",
		"注意：关门":                        "",
		"ОШИБКА: нет места":            "",
		"具体步骤如下：先关门":                   "",
		"Note: hi":                     "",
		"ERROR: no space":              "",
		"Release Notes: none":          "",
		"She told me this: never":      "",
		"One Two Three Four: too long": "",
		"2026: a year":                 "",
		"https://example.com: a link":  "",
		"Title\nAna: hi":               "",
		"Ana:hi":                       "",
		": ":                           "",
		"[: ":                          "",
		"\xff: ":                       "",
		"":                             "",
	} {
		got := ""
		if turn, ok := Cut(text); ok {
			got = turn.Label + "|" + turn.Said
		}
		if got != want {
			t.Errorf("%q is %q, want %q", text, got, want)
		}
	}
}

func docFreqIn(snippets []string) func(term string) (int, error) {
	return func(term string) (n int, _ error) {
		for _, text := range snippets {
			if slices.Contains(Terms(text), term) {
				n++
			}
		}
		return n, nil
	}
}

// named returns what Named finds among some documents.
func named(t *testing.T, query string, docs ...[]string) string {
	t.Helper()
	snippets := slices.Concat(docs...)
	counts, err := Count(query, docFreqIn(snippets))
	if err != nil {
		t.Fatal(err)
	}
	err = CountExchanges(query, counts, func(term string, more func([]string) bool) error {
		for _, doc := range docs {
			hasTerm := slices.ContainsFunc(doc, func(text string) bool { return slices.Contains(Terms(text), term) })
			if hasTerm && !more(doc) {
				break
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	speakers, rest := Named(query, counts, int64(len(snippets)))
	if len(speakers) == 0 && rest == query {
		return ""
	}
	return fmt.Sprintf("%q %s", speakers, rest)
}

// apart puts each snippet into a document of its own.
func apart(snippets []string) [][]string { return slices.Collect(slices.Chunk(snippets, 1)) }

func TestNamed(t *testing.T) {
	snippets := slices.Repeat([]string{
		"Ana Silva: I moved.", "Bo: Did you?", "Will: So did I.", "Mark: Me too!", "May: I see.",
		"User: How do I log in?",
		"Assistant: You can't.", "Note: I forgot.", "Q: Why?", "Error: I failed!", "Backup: runs at night.",
	}, 2)
	snippets = append(snippets, "Paris: I love it.", "Ana is a vegetarian.")
	for query, want := range map[string]string{
		"Where does Ana live?":          `["Ana"] Where does live?`,
		"where does ana live":           `["ana"] where does live`,
		"Ana’s job":                     `["Ana"] job`,
		"What is Ana Silva's job?":      `["Ana Silva"] What is job?`,
		"Did Ana tell Bo or ANA?":       `["Ana" "Bo"] Did tell or ?`,
		"What did I tell Bo?":           `["Bo"] What did I tell ?`,
		"What did Will do in May?":      `["Will"] What did do in May?`,
		"What did May do?":              `["May"] What did do?`,
		"Which Mark version do we use?": "",
		"Where is the Mark file?":       "",
		"the book which Bo likes":       `["Bo"] the book which likes`,
		"Will Bo come?":                 `["Bo"] Will come?`,
		"Where is Will?":                `["Will"] Where is ?`,
		"How to mark a file?":           "",
		"how to mark a file":            "",
		"where is the will":             "",
		"what is my mark":               "",
		"who talked to mark":            `["mark"] who talked to`,
		"moved -Ana":                    "",
		"how do I create a user?":       "",
		"how do i create a user?":       "",
		"What does the User want?":      "",
		"Which Note has an Error in Q?": "",
		"When does the Backup run?":     "", // repeated, but neither spoken nor prominent
		"What is in Paris?":             "", // spoken, but only once
	} {
		if got := named(t, query, apart(snippets)...); got != want {
			t.Errorf("%q: got %s, want %s", query, got, want)
		}
	}
	minutes := []string{"Ana: The parcel came.", "Bo: It was late.", "Ana: It was."}
	if got := named(t, "What came for Ana?", apart(minutes)...); got == "" {
		t.Error("a prominent speaker needs no first person")
	}
}

// notes are unlabelled snippets, enough of them that no label reaches the share at which it counts as prominent.
var notes = slices.Repeat([]string{"Regal 7"}, 100)

func TestATurnIsByANameWithoutItsAccents(t *testing.T) {
	turn := Turn{Label: "Élise", Said: "I met José."}
	if !turn.By("Elise") || !turn.Mentions("Jose") || turn.By("Elisa") {
		t.Error("Élise and José must be Elise and Jose, and nobody else")
	}
}

func TestLabelsThatAlternateAreSpeakers(t *testing.T) {
	for _, test := range []struct{ chat, query, want string }{
		{"Jonas: Ich koche.|Lena: Ich nicht.|Jonas: Schade.|Lena: Stimmt.", "Was isst Lena?", `["Lena"] Was isst ?`},
		{"Juan: Cocino.|María: Yo no.|Juan: Vale.|María: Sí.", "Qué le gusta a María", `["María"] Qué le gusta a`},
		{"Иван: Я дома.|Ольга: Я нет.|Иван: Жаль.|Ольга: Да.", "Где живёт Ольга?", `["Ольга"] Где живёт ?`},
		{"أحمد: أنا هنا.|ليلى: أنا لا.|أحمد: حسنا.|ليلى: نعم.", "أين تسكن ليلى؟", `["ليلى"] أين تسكن ؟`},
		{"王伟：我在家。|李娜：我不在。|王伟：好。|李娜：嗯。", "昨天李娜吃了什么", `["李娜"] 昨天吃了什么`},
		{"王伟：我在家。|王伟明：我不在。|王伟：好。|王伟明：嗯。", "王伟明在哪", `["王伟明"] 在哪`},
		{"Tom：我在家。|李娜：我不在。|Tom：好。|李娜：嗯。", "Tom和李娜在哪", `["Tom" "李娜"] 和在哪`},
		{"田中 太郎：家です。|エミリー：外です。|田中 太郎：はい。|エミリー：ええ。", "田中太郎の家", `["田中 太郎"] の家`},
		{"田中：家です。|エミリー：外です。|田中：はい。|エミリー：ええ。", "エミリーさんは", `["エミリー"] さんは`},
		{"민수: 집이야.|지영: 난 밖이야.|민수: 그래.|지영: 응.", "어제 지영이는 뭐 했어?", `["지영"] 어제 이는 뭐 했어?`},
		{"Ola: Tak.|Jan: Nie.|Ewa: Może.|Ola: Dobrze.|Jan: Źle.|Ewa: Cóż.", "Co je Ewa?", `["Ewa"] Co je ?`},
		{"林：家です。|田中：外です。|林：はい。|田中：ええ。", "田中さんの家", `["田中"] さんの家`},
		// Accents make no difference.
		{"Luc : Oui.|Élise : Non.|Luc : Bon.|Élise : Voilà.", "Où habite Elise ?", `["Elise"] Où habite ?`},
		{"Jan: Tak.|Lukasz: Nie.|Jan: Dobrze.|Lukasz: Cóż.", "Co je Łukasz?", `["Łukasz"] Co je ?`},
		// Messages often have no full stop.
		{"王伟：我今天在家做饭|李娜：我还在公司加班|王伟：那我等你回来|李娜：好", "李娜在哪", `["李娜"] 在哪`},
		{"Ola: jestem już w domu|Jan: ja jeszcze w pracy|Ola: to czekam na ciebie|Jan: ok", "Co je Jan?", `["Jan"] Co je ?`},
		// The query inflects the name.
		{"Jonas: Ja.|Lena: Nein.|Jonas: Gut.|Lena: Fein.", "Wo ist Lenas Auto?", `["Lena"] Wo ist Auto?`},
		{"Jonas: Ja.|Lena: Nein.|Jonas: Gut.|Lena: Fein.", "Hat Jonas Hunger?", `["Jonas"] Hat Hunger?`},
		{"Jonas: Ja.|Lena: Nein.|Jonas: Gut.|Lena: Fein.", "Das Buch, das Lena mag", `["Lena"] Das Buch, das mag`},
		{"Иван: Я дома.|Ольга: Я нет.|Иван: Жаль.|Ольга: Да.", "Что у Ольги?", `["Ольга"] Что у ?`},
		{"Иван: Я дома.|Ольга: Я нет.|Иван: Жаль.|Ольга: Да.", "Что с Иваном?", `["Иван"] Что с ?`},
		{"Jan: Tak.|Anna: Nie.|Jan: Dobrze.|Anna: Cóż.", "Gdzie jest auto Anny?", `["Anna"] Gdzie jest auto ?`},
		{"Jan: Tak.|Anna: Nie.|Jan: Dobrze.|Anna: Cóż.", "Sałatka Jana", `["Jan"] Sałatka`},
		{"Marek: Tak.|Kasia: Nie.|Marek: No.|Kasia: Cóż.", "Co Kasi dać od Marka?", `["Kasia" "Marek"] Co dać od ?`},
		{chat: "Jonas: Ja.|Jenna: Nein.|Jonas: Gut.|Jenna: Fein.", query: "Wo wohnt Jenny?"},
		{chat: "Jonas: Ja.|Andrea: Nein.|Jonas: Gut.|Andrea: Fein.", query: "Wo wohnt Andreas jetzt?"},
		// A query without capitals.
		{"Jonas: Kochst du?|Lena: Nein.|Jonas: Schade.|Lena: Stimmt.", "was isst lena", `["lena"] was isst`},
		// These labels alternate too, but aren't speakers.
		{chat: "Symptôme : Lent.|Remède : Attendre.|Symptôme : Plein.|Remède : Vider.", query: "le symptôme lent"},
		{chat: "Objaw: Wolno.|Rada: Czekać.|Objaw: Pełno.|Rada: Usunąć.", query: "jaka rada na ten objaw?"},
		{chat: "Vorteil: Billig.|Nachteil: Laut.|Vorteil: Neu.|Nachteil: Groß.", query: "Welchen Nachteil hat Gas?"},
		{chat: "Name: Ana|Ort: Haus am alten Markt|Name: Bo|Ort: Hof an der Mühle", query: "Ort von Ana"},
		{chat: "原因：磁盘已满。|对策：删除日志。|原因：网络中断。|对策：重新连接。", query: "磁盘已满的原因"},
		{chat: "Frage: Wo?|Antwort: Hier.|Frage: Wann?|Antwort: Jetzt.", query: "Welche Frage hat eine Antwort?"},
		{chat: "Pytanie: Gdzie?|Odpowiedź: Tu.|Pytanie: Kiedy?|Odpowiedź: Dziś.", query: "pytanie i odpowiedź"},
		{chat: "问：在哪？|答：这里。|问：何时？|答：现在。", query: "问答在哪"},
		{chat: "疑问：在哪？|解答：这里。|疑问：何时？|解答：现在。", query: "疑问的解答"},
		{chat: "BŁĄD: dysk 1|UWAGA: dysk 2|BŁĄD: dysk 3|UWAGA: dysk 4", query: "Gdzie jest BŁĄD?"},
		{chat: "Teig: Mehl, Eier|Ablauf: Rühren.|Teig: Mehl, Öl|Ablauf: Kneten.", query: "Welcher Teig, welcher Ablauf?"},
		{chat: "发件人：王伟|收件人：李娜|发件人：李娜|收件人：王伟", query: "发件人是谁"},
		{chat: "Apfel: Ein Obst.|Birne: Auch.|Dattel: Auch.|Birne: Ein Licht.|Feige: Süß.", query: "Was ist eine Birne?"},
		{chat: "build: Fix it.|tests: Add one.|build: Again.|tests: More.", query: "why does build fail"},
		{chat: "Jonas: Ja.|Lena: Nein.|Termin: Montag.|Jonas: Gut.|Lena: Fein.", query: "Wann ist der Termin?"},
		{chat: "Pro: Gut.|Ein Absatz.|Contra: Teuer.|Ein Absatz.|Pro: Neu.|Contra: Laut.", query: "Ein Pro?"},
	} {
		turns := strings.Split(test.chat, "|")
		for _, doc := range [][]string{turns, {strings.Join(turns, "\n")}} {
			if got := named(t, test.query, doc, notes); got != test.want {
				t.Errorf("%q in %q: got %s, want %s", test.query, doc, got, test.want)
			}
		}
	}
}

func TestSpeakersWhoseTurnsAreDocuments(t *testing.T) {
	chat := []string{"王伟：去哪？", "李娜：杭州", "王伟：好", "李娜：走吧", "王伟：太好了！", "李娜：嗯", "地点：杭州", "地点：北京"}
	faq := slices.Repeat([]string{"疑问：在哪？", "解答：这里。"}, 4)
	records := slices.Repeat([]string{"地点：杭州", "姓名：李娜"}, 4)
	for _, test := range []struct {
		snippets    []string
		query, want string
	}{
		{chat, "王伟去哪", `["王伟"] 去哪`},
		{chat, "李娜去哪", `["李娜"] 去哪`},
		{chat, "地点在哪", ""},
		{faq, "疑问的解答", ""},
		{records, "地点在哪", ""},
	} {
		if got := named(t, test.query, apart(test.snippets)...); got != test.want {
			t.Errorf("%q: got %s, want %s", test.query, got, test.want)
		}
	}
}

func TestAHeadingAmongTurnsIsNoSpeaker(t *testing.T) {
	snippets := slices.Repeat([]string{"Jonas: Wo?", "Jonas: Gut.", "Lena: Hier.", "Einkauf: Milch holen."}, 3)
	for label, want := range map[string]bool{"Jonas": true, "Einkauf": false} {
		if got, err := Speaks(label, int64(len(snippets)), docFreqIn(snippets)); got != want || err != nil {
			t.Errorf("%s speaks: %v, %v", label, got, err)
		}
	}
}

func TestIsAboutAskerInOtherLanguages(t *testing.T) {
	for query, want := range map[string]bool{
		"do i owe ana money":         true,
		"Is Ana sure I'm coming?":    true,
		"Was habe ich Lena erzählt?": true,
		"Что я сказал Ольге?":        true,
		"我跟李娜说了什么？":                  true,
		"Dove tiene i libri Anna?":   false,
		"告诉我李娜在哪":                    false,
		"我想知道李娜在哪":                   false,
	} {
		if got := IsAboutAsker(query); got != want {
			t.Errorf("%q: got %v", query, got)
		}
	}
}

func TestAFormOfAddressIsNotAboutThePerson(t *testing.T) {
	for _, test := range []struct {
		said, name string
		about      bool
	}{
		{"Ich esse Pizza, Lena.", "Lena", false},
		{"Lena, ich esse Pizza.", "Lena", false},
		{"李娜，我喜欢火锅。", "李娜", false},
		{"田中さん、私は寿司が好きです。", "田中", false},
		{"Gestern aß Lena Pizza.", "Lena", true},
		{"我知道李娜喜欢饺子。", "李娜", true},
	} {
		mentions := Turn{"Bo", test.said}.Mentions(test.name)
		if concerns := Concerns(test.said, test.name); mentions != test.about || concerns != test.about {
			t.Errorf("%q mentions %s: %v, and concerns them: %v", test.said, test.name, mentions, concerns)
		}
	}
}

func TestSentencesWithoutSpaces(t *testing.T) {
	want := []string{"好。", "真的吗？！", "3.5 is it.", " Yes"}
	if got := slices.Collect(Sentences(strings.Join(want, ""))); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func FuzzNamed(f *testing.F) {
	f.Add("王伟：好。\n李娜：嗯？\xff\n王伟（1）：好。\n李娜:嗯。", "李娜和王伟\xff")
	f.Fuzz(func(t *testing.T, text, query string) {
		named(t, query, []string{text, text})
		Concerns(text, query)
	})
}

func TestSnippetsWithoutTurnsCostOneLookup(t *testing.T) {
	lookups := 0
	counts, err := Count("what did ana tell bo", func(string) (int, error) { lookups++; return 0, nil })
	if counts != nil || err != nil || lookups != 1 {
		t.Errorf("got %v, %v after %d lookups", counts, err, lookups)
	}
}
