package names

import (
	"strings"
	"testing"
)

// A snippet may have a megabyte. Looking for Mario again at each Maria would take many minutes.
func TestALongTextIsReadOnceForEachName(t *testing.T) {
	if In("Is Mario allergic?").MixedUpIn(strings.Repeat("Maria ", 170_000) + "Mario") {
		t.Error("the text has the name")
	}
}

func TestAnotherNameInsteadOfTheQuerysIsAMixUp(t *testing.T) {
	for _, test := range []struct {
		query, text string
		want        bool
	}{
		{"Is Mario allergic?", "Maria is allergic.", true},
		{"Mario allergy", "It is Maria's allergy.", true},
		{"Where is Jason's car?", "Mason: It is in Leeds.", true},
		{"Did Tim call Ann?", "Tom called Ann.", true},
		{"Is Mario allergic?", "Maria says that MARIO is allergic.", false},
		{"Are Mario and Maria allergic?", "Maria is allergic.", false},
		{"Is Mario allergic?", "She is allergic.", false},
		{"What do I do on Sunday?", "Yoga on Sundays.", false},
		{"Book a table", "Look for a table.", false},
		{"How To Book Tables", "Look for a table.", false},
		{"Move to Rome", "Moved to Rome.", false},
		{"Where is it?", "Whose is it? Were you there?", false},
		{"did he join?", "John: Yes.", false},
		{"Где живёт Мария?", "У Марии дом.", false},
		{"", "Maria", false},
		{"Does Simone play the drums?", "Simon plays the drums.", true},
		{"Julia", "Julian lives in Leeds.", true},
		{"Ist Mario gegen Nüsse allergisch?", "Maria ist gegen Nüsse allergisch.", true},
		{"¿A qué es alérgico Mario?", "María es alérgica a las nueces.", true},
		{"Is María allergic?", "Mario is allergic.", true},
		{"Is Mario allergic?", "Mari\u0301a is allergic.", true},
		{"Is Maria allergic?", "Mario says that María is allergic.", false},
		{"Is Jose allergic?", "José is allergic.", false},
		{"Is Mueller allergic?", "Müller is allergic.", false},
		{"¿Cuándo llega el envío?", "¿Cuánto tarda el envío? Dos días.", false},
		{"Czy Marta ma kota?", "Maria ma kota.", true},
		{"Did Paula go on a trip?", "Paul went on a trip.", true}, // "go", "on" and "a" are Slavic words too
		{"Does Julia go to a café?", "Julian goes to a café.", true},
		{"Ist der Mario gegen Nüsse allergisch?", "Maria ist gegen Nüsse allergisch.", true},
	} {
		if got := In(test.query).MixedUpIn(test.text); got != test.want {
			t.Errorf("%q and %q: got %v", test.query, test.text, got)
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
		names := In(test.query)
		if names.MixedUpIn(test.text) || names.MayBeMixedUpIn(test.text) != test.mayBeName {
			t.Errorf("%q and %q: mixed up: %v, perhaps: %v",
				test.query, test.text, names.MixedUpIn(test.text), names.MayBeMixedUpIn(test.text))
		}
	}
}

func TestNamesKeepOnlyTheBeginningOfALongQuery(t *testing.T) {
	names := In(strings.Repeat("-", 64<<10) + " Is Mario allergic?")
	if !names.MixedUpIn("Maria is allergic.") {
		t.Fatal("the name at the end of the query is ignored")
	}
	if kept := len(names[0].query); kept > 1024 {
		t.Errorf("%d bytes of the query are read for each hit", kept)
	}
}
