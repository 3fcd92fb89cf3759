package files

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

func TestHeaderIsFoundByShape(t *testing.T) {
	const (
		whole = "f.csv|f.csv|| "
		title = "\nleft out: [rows above the header of a table:1]"
	)
	for _, c := range []struct{ name, table, csv, sheet string }{
		{"a value with the name of a text", "Request,Channel\ngate,Phone\nroof,Message\ndoor,Post\n", whole,
			"| Request | Channel |⏎|-|-|⏎| gate | Phone |⏎| roof | Message |⏎| door | Post |"},
		{"the same in the only column", "Word\nhello\nMessage\nbye\n", whole,
			"| Word |⏎|-|⏎| hello |⏎| Message |⏎| bye |"},
		{"notes below the data", "Item,Qty\nWinch,3\nNotes\nall new\n", whole, "| Winch | 3 |⏎| Notes |⏎| all new |"},
		{"the same with a title column", "Name,Qty\nWinch,3\nNotes,none\n", `f.csv:1|Winch|Winch|`, "| Winch | 3 |"},
		{"a wider row that says Message", "Notes,Via\ngate,Phone\nroof,Message,soon\n", "f.csv:1||gate⏎⏎Via: Phone|",
			"| gate | Phone |"},
		{"two values with usual names", "Notes,Via,Kind\ngate,Phone,Fault\nroof,Message,Comment\ndoor,Mail,Fault\n",
			"f.csv:1||gate", "f.xlsx:1||gate"},
		{"a title that says Notes", "Notes\nItem,Qty,Place\nWinch,3,Oslo\nRope,4,Bergen\n",
			"error: the row has 3 values", "Notes⏎⏎| Item | Qty | Place |"},
		{"a title", "Repairs\nid,text\na,x\n", "a||x|" + title, "a||x|" + title},
		{"details above the header", "Site,Harbour\nid,text\n,x\n", "Site | Harbour⏎id | text|" +
			`{"format":"table","path":"f.csv"}` + "\nf.csv:1||x|",
			"f.xlsx:1||x|\nf.xlsx|f.xlsx|# S1⏎⏎Site | Harbour⏎id | text|"},
		{"no header", "1,Message,Ana\n2,Phone,Bo\n", "f.csv|f.csv|1 | Message | Ana|",
			"| 1 | Message | Ana |⏎|-|-|-|⏎| 2 |"},
		{"years as names", "Notes,2023,2024\nlate,1,2\n", `f.csv:1||late|{"2023":1,`, `f.xlsx:1||late|{"2023":"1",`},
		{"a sentence with the name of a text", "Request,Via\nSend a message now,Phone\nThe lamp is out,Mail\n",
			"f.csv:1||Send a message now", "| Request | Via |"},
		{"the same in the only column", "Text\nSend a message now\nThe lamp is out\n", "f.csv:1||Send a message now|",
			"f.xlsx:1||Send"},
		{"spaces in the values", "Name,Phone\nAna,+44 113 496 0000\nBo,+44 113 496 0001\n", "f.csv:1|Ana|",
			"| Name | Phone |"},
		{"commas in the values", "Name;Via\nAna;call, message, post\nBo;call\n", "f.csv:1|Ana|", "Ana"},
		{"the index of pandas", ",text\n0,x\n1,y\n", `f.csv:1||x|{"column_1":0}`, `f.xlsx:1||x|`},
	} {
		if got := remarked(t, "f.csv", c.table); !strings.Contains(got, c.csv) {
			t.Errorf("%s, CSV:\n got %s\nwant %s", c.name, got, c.csv)
		}
		if got := remarked(t, "f.xlsx", ZipOf(t, ExcelParts(SheetOf(c.table))...)); !strings.Contains(got, c.sheet) {
			t.Errorf("%s, Excel:\n got %s\nwant %s", c.name, got, c.sheet)
		}
	}
}

// Wherever cells say "Message" or "Notes", each row with several values is in a text, or the import fails.
func TestNoRowIsDropped(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		table, words := "", []string{}
		for row := range 2 + random.IntN(6) {
			cells := make([]string, 2+random.IntN(3))
			for i := range cells {
				cells[i] = []string{"Message", "Notes", "Name", "7", "", "one two three four", "x", "y"}[random.IntN(8)]
			}
			cells[0] = "row" + string(rune('a'+row))
			if table += strings.Join(cells, ",") + "\n"; tabular.Filled(cells) > 1 {
				words = append(words, cells[0])
			}
		}
		for name, content := range map[string]string{"f.csv": table,
			"f.xlsx": ZipOf(t, ExcelParts(SheetOf(table))...)} {
			result, err := ReadFile(name, []byte(content), Options{})
			if name == "f.csv" && (err != nil || result.Failures != nil) {
				continue
			}
			if err != nil || result.Failures != nil {
				t.Fatalf("%s: %v, %+v", table, err, result)
			}
			var text strings.Builder
			for _, doc := range result.Documents {
				text.WriteString(strings.Join(doc.Content, " "))
			}
			for _, word := range words[min(len(words), 1):] { // the first may be the header
				if !strings.Contains(text.String(), word) {
					t.Fatalf("%s lacks %s:\n%s\n%s", name, word, table, &text)
				}
			}
		}
	}
}

func TestARowIsFoundByItsOtherCells(t *testing.T) {
	const table = "Supplier,Home Town,Notes,Since,Hash\nBrightwell,Leeds,pays " +
		"late,2019,0123456789abcdef0123456789abcdef\n" +
		"Tamsin,Hull,,2020\nNorcliff,York,closed\n"
	type row struct {
		Text     string    `parquet:"text"`
		Supplier string    `parquet:"supplier"`
		Vector   []float32 `parquet:"vector,list"`
	}
	rows := parquetOf(t, []row{{"x", "Brightwell", nil}, {"y", "Tamsin", []float32{1, 2}}})
	for _, c := range []struct {
		file, content string
		o             Options
		want          []string
	}{
		{"f.csv", table, Options{}, []string{"||pays late⏎⏎Supplier: Brightwell⏎Home Town: Leeds|",
			"||Supplier: Tamsin⏎Home Town: Hull⏎Since: 2020|", `"supplier":"Brightwell"`}},
		{"f.xlsx", ZipOf(t, ExcelParts(SheetOf(table))...), Options{},
			[]string{"||pays late⏎⏎Supplier: Brightwell⏎Home Town: Leeds|"}},
		{"f.csv", table, Options{Text: []string{"notes"}}, []string{"||pays late|"}},
		{"f.csv", "name,town\nBrightwell,Leeds\n", Options{}, []string{"|Brightwell|Brightwell⏎⏎town: Leeds|"}},
		{"f.parquet", rows, Options{}, []string{"||x⏎⏎supplier: Brightwell|", "||y[1 2]|"}},
		{"f.parquet", rows, Options{DropVectors: true}, []string{"||y|"}},
		{"f.json", `[{"notes":"x","town":"Leeds"},{"text":"y","town":"York"},{"payload":{"notes":"z","town":"Hull"}}]`,
			Options{}, []string{"||x⏎⏎town: Leeds|", "||y|", "||z|"}},
	} {
		got := read(t, c.file, c.content, c.o)
		for _, want := range c.want {
			if !strings.Contains(got, want) {
				t.Errorf("%s with %+v:\n got %s\nwant %s", c.file, c.o, got, want)
			}
		}
	}
}

// allText returns the snippets of a file that must be read without a failure.
func allText(t *testing.T, name, content string) (text string, documents int) {
	t.Helper()
	result, err := ReadFile(name, []byte(content), Options{})
	if err != nil || result.Failures != nil {
		t.Fatalf("%s: %v, %+v", name, err, result)
	}
	for _, doc := range result.Documents {
		text += doc.Title + "\n" + strings.Join(doc.Content, "\n") + "\n"
	}
	return text, len(result.Documents)
}

// tableFiles returns a table, which has " / " between its rows, in each format.
func tableFiles(t *testing.T, table string) map[string]string {
	table = strings.ReplaceAll(table, " / ", "\n") + "\n"
	return map[string]string{"f.csv": table, "f.tsv": strings.ReplaceAll(table, ",", "\t"),
		"f.xlsx": ZipOf(t, ExcelParts(SheetOf(table))...)}
}

func TestAFirstRowOfDataIsKept(t *testing.T) {
	for _, table := range []string{
		"Zed,Message,Leeds / Bo,Phone,Hull / Cy,Post,York",
		"Zed,Notes / Bo,Phone call / Cy,Site visit",
		"zed,message,leeds / bo,phone,hull",
		"Zed,Message,12 / Bo,Phone,7 / Cy,Mail,130",
		"Zed,Message,2019 / Bo,Phone,7",
		"Zed,Message,n/a / Bo,Phone,7 / Cy,Mail,9",
		"Zed,Message,unknown / Bo,Phone,7 / Cy,Mail,9",
		"Zed,2024-01-03,Notes / Bo,2024-01-04,called about the gate",
		"T-1,Zed,Comment / T-2,Bo,asked for a new key",
		"zed@example.org,Notes / bo@example.org,asked for a new key",
		"Zed broke the gate,Message / The lamp is out,Phone call",
		"Is Zed in today?,Message / Where is the key?,Phone",
		"Zed,Question,Message / Bo,Fault,Phone",
		"Zed,Question,Leeds / Bo,Fault,Hull",
		"Zed,Customer,Message / Bo,Customer,Phone",
		"Zed,, / Bo,Message,Hull / Cy,Phone,York",
		"Requests / Zed,Message,Leeds / Bo,Phone,Hull",
		"Zed,Message,Leeds",
	} {
		for name, content := range tableFiles(t, table) {
			text, _ := allText(t, name, content)
			for cell := range strings.FieldsFuncSeq(strings.ReplaceAll(table, " / ", ","),
				func(r rune) bool { return r == ',' }) {
				if isProse(cell, 1) && !strings.Contains(text, cell) {
					t.Errorf("%s, %s: %q is missing", table, name, cell)
				}
			}
			// The header also labels the cells of other rows, which doesn't count.
			if !regexp.MustCompile(`(?im)zed[^:\n]*$`).MatchString(text) {
				t.Errorf("%s, %s: the first row is missing", table, name)
			}
		}
	}
}

func TestAHeaderIsNoDocument(t *testing.T) {
	for _, table := range []string{
		"Vessel,Notes / Aurora,The winch was replaced / Borealis,Sold",
		"Vessel,Notes / Aurora,pays late / Borealis,closed",
		"Vessel,Tonnage,Notes / Aurora,1200,Sold / Borealis,900,Laid up",
		"Vessel,Status,Notes / Aurora,Away,Sold / Borealis,Here,Laid up",
		"Question,Answer / Open?,Yes / Free?,No",
		"text,sentiment / good,pos / bad,neg",
		"Name,Type,Description / Name,string,The name of the user / Age,number,The age in years",
		"Timestamp,Tell us about your visit,Comment / 2024-01-03,It was all very nice,Thanks for the tea / " +
			"2024-01-04,Too loud for us,See you next year",
	} {
		for name, content := range tableFiles(t, table) {
			if text, documents := allText(t, name, content); documents != 2 {
				t.Errorf("%s, %s: %d documents: %s", table, name, documents, text)
			}
		}
	}
}

func TestWhatIsHiddenAboveTheHeaderIsMarked(t *testing.T) {
	for _, header := range []string{"Text", "Place"} { // a document for each row, and a table
		sheet := `<cols><col min="2" max="2" hidden="1"/></cols>` + SheetData(HiddenRow("Margin", "", "40"),
			SheetRow("Site", "Harbour"), SheetRow("ID", "Kind", header, "Town", "Day"),
			SheetRow("a", "b", "c", "d", "e"))
		got := read(t, "f.xlsx", ZipOf(t, RichWorkbook(sheet, "")...), Options{})
		if !strings.Contains(got, "Margin | 40 (hidden)⏎") || !strings.Contains(got, "Site | Harbour (hidden)⏎") {
			t.Errorf("got %s", got)
		}
	}
}

func TestTablesWithoutAUsualName(t *testing.T) {
	const headless = "Ana,Leeds,The parcel never came\nBo,York,The invoice was wrong\n"
	sheet := ZipOf(t, ExcelParts(SheetOf(headless))...)
	for _, c := range []struct{ file, content, text, want string }{
		{"f.csv", headless, "", "f.csv|f.csv|| Ana | Leeds | The parcel never came |"},
		{"f.csv", headless, "column_3", `f.csv:1||The parcel never came|{"column_1":"Ana","column_2":"Leeds"}` +
			"\nf.csv:2||"},
		{"f.csv", headless, "the_parcel_never_came", "f.csv|f.csv|Ana | Leeds | The parcel never came|"},
		{"f.xlsx", sheet, "the_parcel_never_came", "f.xlsx:1||The invoice was wrong|"},
		{"f.xlsx", sheet, "the_parcel_never_came", "Ana | Leeds | The parcel never came|"},
		{"f.csv", "who,town,\nAna,York,late\n", "column_3", `f.csv:1||late|{"town":"York","who":"Ana"}`},
		{"f.csv", "product,problem\nBoiler,It makes a noise\n", "", "f.csv:1||It makes a noise⏎⏎product: Boiler|"},
		{"f.csv", "Type,Detail\nCall,Asked for a refund\nMessage,Wants a new boiler\n", "",
			"f.csv:2||Wants a new boiler"},
		{"f.csv", "Ana,Thanks\nBo,The invoice was wrong\n", "", "f.csv|f.csv|Ana | Thanks|"},
		{"f.csv", "id,text\n1,x\n", "nope", `there is no field "nope" for --text; the fields are id, text`},
		{"f.csv", headless, "column_4", `there is no field "column_4"`},
		{"f.json", `{"id":"1","text":"x"}`, "nope", `there is no field "nope"`},
		{"f.json", `{"rows":[{"id":"1","text":"x"}]}`, "nope", `there is no field "nope"`},
	} {
		if got := read(t, c.file, c.content, Options{Text: strings.Fields(c.text)}); !strings.Contains(got, c.want) {
			t.Errorf("%s with %q:\n got %s\nwant %s", c.file, c.text, got, c.want)
		}
	}
	result, err := ReadFile("f.xlsx", []byte(sheet), Options{Text: []string{"nope"}})
	if err != nil || !strings.Contains(strings.Join(result.Notes, ""), `"nope"`) {
		t.Errorf("a sheet without the column: %v, %+v", err, result)
	}
}
