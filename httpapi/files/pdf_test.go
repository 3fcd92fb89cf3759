package files

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/testenv"
)

// pdfOf returns a PDF file with one page. Its fonts S, W and U map their codes to the private use area, as Word's do.
func pdfOf(title, page string) string { return pdfWith(title, "", page) }

// pdfWith is pdfOf with further entries in the dictionary of the page.
func pdfWith(title, entries, page string) string {
	const codes = "1 begincodespacerange <00> <ff> endcodespacerange 1 beginbfrange <21> <ff> <f021> endbfrange\n"
	fonts := "/F 5 0 R"
	for _, font := range []string{"SymbolMT", "Wingdings-Regular", "Unknown"} {
		fonts += fmt.Sprintf("/%c<</Type/Font/Subtype/TrueType/BaseFont/ABCDEF+%s/ToUnicode 7 0 R"+
			"/FirstChar 0/LastChar 255/Widths[%s]>>", font[0], font, strings.Repeat("600 ", 256))
	}
	out, index := "%PDF-1.4\n", "xref\n0 8\n0000000000 65535 f \n"
	for n, object := range []string{
		"<</Type/Catalog/Pages 2 0 R>>", "<</Type/Pages/Kids[3 0 R]/Count 1>>",
		"<</Type/Page/Parent 2 0 R/MediaBox[0 0 595 842]/Contents 4 0 R" + entries +
			"/Resources<</Font<<" + fonts + ">>>>>>",
		fmt.Sprintf("<</Length %d>>\nstream\n%sendstream", len(page), page),
		"<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>", "<</Title(" + title + ")>>",
		fmt.Sprintf("<</Length %d>>\nstream\n%sendstream", len(codes), codes),
	} {
		index += fmt.Sprintf("%010d 00000 n \n", len(out))
		out += fmt.Sprintf("%d 0 obj\n%s\nendobj\n", n+1, object)
	}
	return fmt.Sprintf("%s%strailer\n<</Size 8/Root 1 0 R/Info 6 0 R>>\nstartxref\n%d\n%%%%EOF\n", out, index, len(out))
}

// pdfColumnAt draws lines, which "/" separates, below each other from the top of the page.
func pdfColumnAt(x int, lines string) (page string) {
	for i, line := range strings.Split(lines, "/") {
		page += fmt.Sprintf("BT /F 11 Tf %d %d Td (%s) Tj ET\n", x, 700-14*i, line)
	}
	return page
}

func needPDFToText(t *testing.T) {
	t.Helper()
	testenv.PreventCaching() // the result depends on the installed Poppler
	if _, err := exec.LookPath("pdftotext"); err != nil {
		t.Skip("pdftotext is not installed (Debian: poppler-utils)")
	}
}

func TestAPDFIsReadAsItIsLaidOut(t *testing.T) {
	needPDFToText(t)
	const (
		left = "The crane is tested each year by/the maker, who sends a report to/the port. It lists all of the " +
			"faults/that were found in the winch and/in the rope."
		right = "A rope is replaced when one of/its strands is broken, or when it/has been in use for more than a/" +
			"year. The old one is cut up and/sold as scrap."
		narrow = "The crane is/tested each year/by the maker,/who sends a/report to us."
		notes  = "A rope is replaced when one of/its strands is broken./It is sold as scrap to a dealer./Ask the " +
			"office for his address./He pays by the weight of it."
		brief = "Cranes/The crane is tested each year by/the maker./Ask us./The winch is tested every month."
	)
	lines := strings.NewReplacer("/", "⏎").Replace
	at := pdfColumnAt
	for _, c := range []struct{ name, page, want string }{
		{"hyphens", at(72, "Keep it at a pressure of 3-/5 bar. A third-party seal needs main-/tenance, and so does "+
			"any third-/"+
			"party valve. It is a well-/known fault of the Rhine-/Main type, in pre-/and post-war pumps."),
			"Keep it at a pressure of 3-5 bar. A third-party seal needs maintenance, and so does any third-party " +
				"valve. " +
				"It is a well-known fault of the Rhine-Main type, in pre-⏎and post-war pumps."},
		{"an exponent", "BT /F 11 Tf 72 700 Td (It lasts 10) Tj /F 7 Tf 4 Ts (6) Tj /F 11 Tf 0 Ts ( cycles.) Tj ET\n",
			"It lasts 10^6 cycles."},
		{"indexes that are lowered a little",
			"BT /F 11 Tf 72 700 Td (Take 101) Tj /F 6.4 Tf -0.9 Ts (2) Tj /F 11 Tf 0 Ts ( or 2) Tj " +
				"/F 6.4 Tf 4 Ts (1) Tj /F 11 Tf 0 Ts (/) Tj /F 6.4 Tf -0.9 Ts (2) Tj /F 11 Tf 0 Ts ( of A) Tj " +
				"/F 7 Tf (BC) Tj ET\n",
			"Take 101_2 or 2 1/2 of ABC"},
		{"marks that are lines of their own", at(72, "Part/Hose/Valve") + at(200, "Price/2.10/9.00") +
			"BT /F 7 Tf 221.5 692 Td (4,5) Tj ET\n", "| Part | Price |⏎|-|-|⏎| Hose | 2.10^4,5 |⏎| Valve | 9.00 |"},
		{"lower case below a header, and a currency apart", at(72, "Case/pears/plums/figs") + at(130, "Value//$") +
			at(280, "/5.30/1.20/7.00"),
			"| Case | Value |⏎|-|-|⏎| pears | 5.30 |⏎| plums | $1.20 |⏎| figs | 7.00 |"},
		{"lower case below a header with an empty cell", at(72, "Case/pears/plums/figs") + at(130, "Kind//old/new") +
			at(280, "/5.30/1.20/7.00"),
			"| Case | Kind |  |⏎|-|-|-|⏎| pears |  | 5.30 |⏎| plums | old | 1.20 |⏎| figs | new | 7.00 |"},
		{"symbol fonts", `BT /F 11 Tf 72 700 Td (Take 5 ) Tj /S 11 Tf (m) Tj /F 11 Tf (g ) Tj /W 11 Tf (\376) Tj ` +
			"/F 11 Tf ( or 6 ) Tj /U 11 Tf (a) Tj /F 11 Tf (g.) Tj ET\n", "Take 5 µg [x] or 6 \ufffdg."},
		{"a code of two symbol fonts", "BT /F 11 Tf 72 700 Td (Take ) Tj /S 11 Tf (m) Tj /F 11 Tf ( or ) Tj /W 11 " +
			"Tf (m) Tj ET\n",
			"Take \ufffd or \ufffd"},
		{"a table with an empty and a wrapped cell", at(72, "Part/Gasket//Valve/Hose") +
			at(160, "Use/Seals the housing of the pump/against water/Opens at five bar/") +
			at(400, "Price/4.50//19.00/2.10"),
			"| Part | Use | Price |⏎|-|-|-|⏎| Gasket | Seals the housing of the pump against water | 4.50 |⏎" +
				"| Valve | Opens at five bar | 19.00 |⏎| Hose |  | 2.10 |"},
		{"descriptions in lower case", at(72, "-a/-b/-c") +
			at(160, "checks all of the syntax/writes all of the files/shows all of the help"),
			"| -a | checks all of the syntax |⏎|-|-|⏎| -b | writes all of the files |⏎| -c | shows all of the help |"},
		{"two columns of prose", at(72, left) + at(320, right), lines(left + "//" + right)},
		{"narrow columns of prose", at(72, narrow) + at(200, narrow), lines(narrow + "//" + narrow)},
		{"a table beside prose", at(72, left) + at(320, "Part/Gasket/Valve/Hose") + at(450, "Price/4.50/19.00/2.10"),
			lines(left) + "⏎⏎| Part | Price |⏎|-|-|⏎| Gasket | 4.50 |⏎| Valve | 19.00 |⏎| Hose | 2.10 |"},
		{"a header that is aligned differently", at(72, "/Gasket/Valve") + at(130, "Part") + at(200, "Price") +
			at(280, "/4.50/9.00"),
			"| Part | Price |⏎|-|-|⏎| Gasket | 4.50 |⏎| Valve | 9.00 |"},
		{"debit and credit", at(72, "Rent/Sale/Fuel/Sale") + at(200, "10//30") + at(280, "/20//40"),
			"| Rent | 10 |  |⏎|-|-|-|⏎| Sale |  | 20 |⏎| Fuel | 30 |  |⏎| Sale |  | 40 |"},
		{"two tables", at(72, "Part/Hose//Costs://Work done at the harbour/Travel to the site and back") +
			at(140, "Stock/12") + at(300, "/////80.00/15.50"),
			"| Part | Stock |⏎|-|-|⏎| Hose | 12 |⏎⏎Costs:⏎⏎| Work done at the harbour | 80.00 |⏎|-|-|⏎| Travel to " +
				"the site and back | 15.50 |"},
		{"a row below a wide line", at(72, "Part/Hose/These are ordered from the maker/Valve") +
			at(200, "Price/2.10//9.00"),
			"| Part | Price |⏎|-|-|⏎| Hose | 2.10 |⏎⏎These are ordered from the maker⏎⏎Valve | 9.00"},
		{"a table of sentences", at(72, "Fault/The pump does not start/It is loud when it runs") +
			at(320, "Remedy/Check the fuse and the switch/Replace the bearing at once"),
			"| Fault | Remedy |⏎|-|-|⏎| The pump does not start | Check the fuse and the switch |⏎| It is loud when " +
				"it runs | Replace the bearing at once |"},
		{"columns of prose with headings", at(72, "Cranes/"+left) + at(320, "Ropes/"+right),
			lines("Cranes/" + left + "//Ropes/" + right)},
		{"short lines below prose", at(72, left+"//Ana/Bo/Cy/Di/Ed/Flo") + at(320, notes),
			lines(left + "/Ana/Bo/Cy/Di/Ed/Flo//" + notes)},
		{"short lines in prose", at(72, brief) + at(320, notes), lines(brief + "//" + notes)},
		{"numbers in words", at(72, "It took them all of twenty-/one days to sell about two-/thirds of the goods on "+
			"site."),
			"It took them all of twenty-one days to sell about two-thirds of the goods on site."},
		{"short headers that are turned", at(72, "Part/Hose/Valve") + at(200, "/12/7") + at(280, "/3/40") +
			"BT /F 11 Tf 0 1 -1 0 208 696 Tm (Yes) Tj 0 1 -1 0 288 696 Tm (No) Tj ET\n",
			"| Part | Yes | No |⏎|-|-|-|⏎| Hose | 12 | 3 |⏎| Valve | 7 | 40 |"},
		{"a list", at(72, "1./2.") + at(110, "Open it/Close it"), "1. Open it⏎2. Close it"},
	} {
		got := read(t, "f.pdf", pdfOf("Microsoft Word - Pumps", c.page), Options{})
		if want := "f.pdf|f.pdf|# Page 1⏎⏎" + c.want + "|{"; !strings.HasPrefix(got, want) {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, want)
		}
	}
}

// pdfTableAt draws rows, whose cells "/" separates, downwards from a point.
func pdfTableAt(x, y int, rows ...string) (page string) {
	for r, row := range rows {
		for c, cell := range strings.Split(row, "/") {
			page += fmt.Sprintf("BT /F 10 Tf %d %d Td (%s) Tj ET\n", x+80*c, y-14*r, cell)
		}
	}
	return page
}

func TestASidewaysTableKeepsItsPlainOrder(t *testing.T) {
	needPDFToText(t)
	turns := map[string]string{"to the left": "0 1 -1 0 595 0", "to the right": "0 -1 1 0 0 500"}
	tables := map[string][]string{
		"long values": {"Region/Orders/Returns/Revenue", "North/18,870/209/4,144", "South/2,303/98/9,631",
			"East/452/3,298/204", "West/15,907/8/1,248", "Central/87,190/894/35", "Islands/64/1,945/22,469"},
		"short values":         {"Region/Q1/Q2/Q3", "North/18/20/41", "South/23/9/96", "East/45/32/2", "West/15/8/12"},
		"marks and currencies": {"State/Sign/Sum", "Connecticut/$/209", "Colorado/$/2,303", "Ohio/$/17"},
	}
	prose := strings.Repeat("The crane is tested each year by the maker who sends a report./", 5)
	upright := pdfColumnAt(72, prose) + pdfTableAt(72, 800, "Part/No/Price", "Hose/7/13", "Valve/21/6")
	const uprightTable = "| Part | No | Price |⏎|-|-|-|⏎| Hose | 7 | 13 |⏎| Valve | 21 | 6 |"
	for turn, matrix := range turns {
		for name, rows := range tables {
			for _, beside := range []string{"", upright} {
				file := pdfOf("", beside+"q "+matrix+" cm\n"+pdfTableAt(60, 400, rows...)+"Q\n")
				got := read(t, "f.pdf", file, Options{})
				if beside != "" && !strings.Contains(got, uprightTable) {
					t.Errorf("%s, turned %s: the upright table is lost: %s", name, turn, got)
				}
				cells := strings.Split(strings.Join(rows, "/"), "/")
				only := func(words []string) []string {
					return slices.DeleteFunc(words, func(word string) bool { return !slices.Contains(cells, word) })
				}
				text, _, _ := strings.Cut(strings.Replace(got, uprightTable, "", 1), "|{")
				_, text, _ = strings.Cut(text, "# Page 1")
				words := strings.Fields(strings.ReplaceAll(text, "⏎", " "))
				want := only(strings.Fields(plainTextOf(t, file)))
				if strings.Contains(text, "|") || !slices.Equal(only(words), want) {
					t.Errorf("%s, turned %s:\n got %s\nwant %s", name, turn, text, want)
				}
			}
		}
	}
}

// plainTextOf returns what pdftotext makes of a file.
func plainTextOf(t *testing.T, file string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "pdftotext", "-", "-")
	cmd.Stdin = strings.NewReader(file)
	text, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestTheHyphensOfAWordProcessorAreTyped(t *testing.T) {
	needPDFToText(t)
	for text, want := range map[string]string{
		"These are all of the user-/facing parts of the pump.":      "user-facing",
		"Its maintenance is a main-/tenance of all the bear-/ings.": "a maintenance of all the bearings",
	} {
		file := pdfOf(")/Producer(Microsoft Word for Microsoft 365", pdfColumnAt(72, text))
		if got := read(t, "f.pdf", file, Options{}); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestAMadeUpAuthorIsLeftOut(t *testing.T) {
	needPDFToText(t)
	for author, own := range map[string]bool{"(anonymous)": false, "anonymous": false, "Anonymous": true} {
		got := read(t, "f.pdf", pdfOf("Rent)/Author("+author, rentLine), Options{})
		if strings.Contains(got, `"author"`) != own || !strings.Contains(got, "Rent 400500") {
			t.Errorf("%s: got %s", author, got)
		}
	}
}

func TestADamagedPDFSaysSo(t *testing.T) {
	needPDFToText(t)
	got := read(t, "f.pdf", "%PDF-1.4\nx", Options{})
	if !strings.Contains(got, "damaged") || strings.Contains(got, "exit status") {
		t.Errorf("got %s", got)
	}
}
