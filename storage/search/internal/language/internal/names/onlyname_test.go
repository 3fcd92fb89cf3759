package names

import (
	"strings"
	"testing"
)

func TestATextThatSharesOnlyAName(t *testing.T) {
	for _, test := range []struct {
		query, text string
		want        bool
	}{
		{"When is Lucia's birthday?", "Lucia has two cats.", true},
		{"lucia birthday", "Lucia has two cats.", true},
		{"What is Priya Raman's salary?", "Priya Raman is fond of salad.", true},
		{"Wann hat Lena Geburtstag?", "Lena hat zwei Katzen.", true},
		{"Gdzie pracuje Anna?", "Anna ma dwa koty.", true},
		{"Где работает Анна?", "У Анны две кошки.", true},
		{"When is van Dyke's birthday?", "Dick van Dyke has two cats.", true},
		{"What is Eva van der Berg's salary?", "Eva van der Berg has two cats.", true},
		{"When is Jose's birthday?", "José has two cats.", true},
		{"When is José's birthday?", "Jose has two cats.", true},
		{"When did Ana and Ben marry?", "Ben and Ana have two cats.", true},

		{"Who is Tom Becker?", "Tom Becker drives a red van.", false},
		{"Wer ist Lena?", "Lena hat zwei Katzen.", false},
		{"Lucia", "Lucia has two cats.", false},
		{"What does Tom Becker drive?", "Tom Becker drives a red van.", false},
		{"Where does Tom park the van?", "Tom drives the red van.", false},
		{"How did Ana spend her days in Lisbon?", "Ana surfed in Lisbon.", false},
		{"What did Tom buy?", "Tom bought a van.", false},
		{"Does Ana have an allergy?", "Ana is allergic to nuts.", false},
		{"When did Ana visit Lisbon?", "Ana went to Lisbon in May.", false},
		{"refund policy", "Refunds are given within 30 days.", false},
		{"Invoice due date", "Invoices must be paid in two weeks.", false},
		{"Wo wohnt Lena?", "Lena und Jonas wohnen in Bonn.", false},
		{"Wann beginnt der Termin?", "Der Termin ist am Montag.", false},
		{"When is Lucia's birthday?", "The party is in May.", false},
		{"Tesla 是哪一年去世的？", "Tesla 于 1943 年去世。", false},
		{"", "Lucia has two cats.", false},
	} {
		if got := NewNameQuery(test.query).SharesOnlyName(test.text); got != test.want {
			t.Errorf("%q and %q: got %v", test.query, test.text, got)
		}
	}
}

func TestATitleMayHaveTheOnlySharedName(t *testing.T) {
	for _, test := range []struct {
		query, text string
		want        bool
	}{
		{"When is Lucia's birthday?", "Has two cats.", true},
		{"When is Lucia's birthday?", "Her birthday is in May.", false},
		{"Backup schedule", "It runs every night.", false},
		{"the backup schedule", "It runs every night.", false},
		{"", "Has two cats.", false},
	} {
		if got := NewNameQuery(test.query).MayShareOnlyName(test.text); got != test.want {
			t.Errorf("%q and %q: got %v", test.query, test.text, got)
		}
	}
}

// Each hit of a search is compared with the query, so that comparison must not read a long query.
func TestAPastedTextIsNoQuestion(t *testing.T) {
	const question, hit = "When is Lucia's birthday?", "Lucia has two cats."
	const room = 1024 - len(question)
	for name, pasted := range map[string]string{
		"many words":   strings.Repeat(" word", maxQuestionWords),
		"a long word":  " " + strings.Repeat("x", room),
		"a long ruler": strings.Repeat("-", room+1),
	} {
		if NewNameQuery(question+pasted).SharesOnlyName(hit) || NewNameQuery(question+pasted).MayShareOnlyName(hit) {
			t.Errorf("a query with %s counts as a question", name)
		}
	}
	if !NewNameQuery(question + strings.Repeat("-", room)).SharesOnlyName(hit) {
		t.Error("a query of 1 KiB doesn't count as a question")
	}
}

func TestAQueryIsAnalysedOnceForEachLanguage(t *testing.T) {
	q := NewNameQuery("When is Lucia's birthday?")
	hits := map[string]bool{
		"Lucia has two cats.": true, "The party is in May.": false, "Her birthday is in May, says Lucia.": false,
		"Lucia hat zwei Katzen, die sie mit dem Rad zu der Schule bringt.": true,
	}
	for range 2 {
		for hit, want := range hits {
			if q.SharesOnlyName(hit) != want {
				t.Errorf("after other hits, %q gives %v", hit, !want)
			}
		}
	}
	allocations := func(q *NameQuery) float64 {
		return testing.AllocsPerRun(10, func() { q.MayShareOnlyName("she has two cats") })
	}
	long := NewNameQuery("When is the birthday of Lucia, who is Émile's Sister and lives in São Paulo with Zoë?")
	if few, many := allocations(q), allocations(long); many > few {
		t.Errorf("a further hit takes %v allocations, and %v with a shorter query", many, few)
	}
}
