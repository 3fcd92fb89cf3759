package text

import (
	"strings"
	"testing"
)

// A snippet may have a megabyte. Looking for Mario again at each Maria would take many minutes.
func TestALongTextIsReadOnceForEachName(t *testing.T) {
	if NamesIn(Standard, "Is Mario allergic?").MixedUpIn(strings.Repeat("Maria ", 170_000) + "Mario") {
		t.Error("the text has the name")
	}
}

func TestAnotherNameInPlaceOfTheQuerysIsAMixUp(t *testing.T) {
	for _, test := range []struct {
		analyzer, query, text string
		want                  bool
	}{
		{Standard, "Is Mario allergic?", "Maria is allergic.", true},
		{Standard, "Mario allergy", "It is Maria's allergy.", true},
		{"english", "Where is Jason's car?", "Mason: It is in Leeds.", true},
		{None, "Did Tim call Ann?", "Tom called Ann.", true},
		{Standard, "Is Mario allergic?", "Maria says that MARIO is allergic.", false},
		{Standard, "Are Mario and Maria allergic?", "Maria is allergic.", false},
		{Standard, "Is Mario allergic?", "She is allergic.", false},
		{Standard, "What do I do on Sunday?", "Yoga on Sundays.", false},
		{Standard, "Book a table", "Look for a table.", false},
		{Standard, "How To Book Tables", "Look for a table.", false},
		{Standard, "Move to Rome", "Moved to Rome.", false},
		{Standard, "Where is it?", "Whose is it? Were you there?", false},
		{Standard, "did he join?", "John: Yes.", false},
		{Standard, "Где живёт Мария?", "У Марии дом.", false},
		{"german", "Wo ist der Hund?", "Die Hunde sind hier.", false},
		{Standard, "", "Maria", false},
		{Standard, "Does Simone play the drums?", "Simon plays the drums.", true},
		{Standard, "Julia", "Julian lives in Leeds.", true},
		{Standard, "Ist Mario gegen Nüsse allergisch?", "Maria ist gegen Nüsse allergisch.", true},
		{Standard, "¿A qué es alérgico Mario?", "María es alérgica a las nueces.", true},
		{Standard, "Is María allergic?", "Mario is allergic.", true},
		{Standard, "Is Mario allergic?", "Mari\u0301a is allergic.", true},
		{Standard, "Is Maria allergic?", "Mario says that María is allergic.", false},
		{Standard, "Is Jose allergic?", "José is allergic.", false},
		{Standard, "Is Mueller allergic?", "Müller is allergic.", false},
		{Standard, "¿Cuándo llega el envío?", "¿Cuánto tarda el envío? Dos días.", false},
		{Standard, "Czy Marta ma kota?", "Maria ma kota.", true},
		{Standard, "Did Paula go on a trip?", "Paul went on a trip.", true}, // "go", "on" and "a" are Slavic words too
		{Standard, "Does Julia go to a café?", "Julian goes to a café.", true},
		{Standard, "Ist der Mario gegen Nüsse allergisch?", "Maria ist gegen Nüsse allergisch.", true},
	} {
		if got := NamesIn(test.analyzer, test.query).MixedUpIn(test.text); got != test.want {
			t.Errorf("%s: %q and %q: got %v", test.analyzer, test.query, test.text, got)
		}
	}
}

func TestAnotherFormOfAWordIsNoMixUp(t *testing.T) {
	for _, test := range []struct {
		query, text string
		mayBeName   bool
	}{
		{"Wann ist der Termin beim Zahnarzt?", "Die Termine beim Zahnarzt sind immer am Montag.", false},
		{"Wann beginnen die Projekte?", "Das Projekt beginnt im Herbst.", false},
		{"Was ist in dem Paket?", "Die Pakete sind in Bonn.", false},
		{"Wann sind noch Termine frei?", "Nächster freier Termin ist am Montag.", true},
		{"Czy u Anny jest alergia na orzechy?", "Anna ma alergię na orzechy.", true},
		{"Czy to prezent, który dostanie Adam?", "To prezent dla Adama.", true},
		{"Welche Kunden wohnen in Berlin?", "Kunde Meier wohnt in Berlin.", false},
		{"Hat die Kirsten ein Auto?", "Kristen hat ein Auto.", true},
		{"Czy Marta lubi kawę?", "Kawa Marty to espresso.", true},
		{"Adam jedzie do Gdyni", "Podróż Adama do Gdyni trwa godzinę.", true},
		{"Kde bydlí Petr?", "U Petra doma je pes.", true},
		{"Mitä Annalla on?", "Sain Annalta kirjan ja kynän.", true},
	} {
		names := NamesIn(Standard, test.query)
		if names.MixedUpIn(test.text) || names.MayBeMixedUpIn(test.text) != test.mayBeName {
			t.Errorf("%q and %q: mixed up: %v, perhaps: %v",
				test.query, test.text, names.MixedUpIn(test.text), names.MayBeMixedUpIn(test.text))
		}
	}
}
