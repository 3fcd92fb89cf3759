package files

import (
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
)

func TestCommentsAreNoHeader(t *testing.T) {
	const table = "ticket,town,notes / T1,Leeds,The pump leaks at the seal / T2,York,The gate sticks in winter"
	for _, comments := range []string{
		"# exported by the help desk",
		"# exported on 3 May,by the help desk,all towns",
		"#exported on 3 May,by the help desk,all towns",
		"# source,help desk,v2,final,checked",
		"# Columns: ticket,town,notes",
		"# ticket,town,notes",
		"// exported,by us,today",
		"% exported,by us,today",
		"# first,of three,lines /  / #,, / # last,of three,lines / ",
		`# pipes of 5" and more,"all towns`,
		"# a; b; c | d | e",
		"# / # This file has a comment / #",
		"# exported,by us,today / Repairs",
		"Repairs / ,, / # exported,by us,today",
		strings.Repeat("# a licence,in many,lines / ", 200) + "#",
	} {
		for name, content := range tableFiles(t, comments+" / "+table) {
			got := remarked(t, name, content)
			for _, want := range []string{name + ":1||The pump leaks", name + ":2||The gate sticks", `"town":"York"`} {
				if !strings.Contains(got, want) {
					t.Errorf("%.60s, %s: %s is missing in %.300s", comments, name, want, got)
				}
			}
			if !strings.Contains(got, name+"|"+name+"|") && !strings.Contains(got, rowsAboveHeader) {
				t.Errorf("%.60s, %s: the comments are neither stored nor counted", comments, name)
			}
		}
	}
}

func TestShortCommentsAreLeftOutAndLongOnesAreText(t *testing.T) {
	const table = "name,text / Ana,The parcel never came / Bo,The invoice was wrong"
	for _, comments := range []string{"# Customers, exported today", "# a / # b / # c", "Shop / # by us, today"} {
		for name, content := range tableFiles(t, comments+" / "+table) {
			got := remarked(t, name, content)
			if strings.Contains(got, name+"|"+name+"|") || !strings.Contains(got, rowsAboveHeader) {
				t.Errorf("%s, %s: got %s", comments, name, got)
			}
		}
	}
	for name, content := range tableFiles(t, strings.Repeat("# a licence,in many lines / ", 30)+table) {
		between := map[string]string{"f.csv": ",", "f.tsv": " ", "f.xlsx": ", "}[name]
		got := remarked(t, name, content)
		if strings.Count(got, "a licence"+between+"in many lines") != 30 || strings.Contains(got, "name | text") {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

func TestACommentIsStoredAsItIsWritten(t *testing.T) {
	long := "# " + strings.Repeat("word ", maxShortComment/4) + "\n"
	for _, c := range []struct{ top, separator, want string }{
		{long + "# 1,234 rows, of 5,678\n", ",", "# 1,234 rows, of 5,678|"},
		{long + "\n# rows 1, 234,, and 567,,,\n", ",", "# rows 1, 234,, and 567|"},
		{long + "# 1,234 rows; a;b\n", ";", "# 1,234 rows; a;b|"},
		{"sep=;\n" + long + "# a;b\n", ";", "# a;b|"},
		{long + `"# 1,234 ""rows""",,` + "\n", ",", `# 1,234 "rows"|`},
		{long + "Shop\n\nRepairs\n# 1,234 rows\n", ",", "# 1,234 rows|"},
	} {
		table := strings.ReplaceAll("id,town,kind,day,text\na,Leeds,x,Monday,late\n", ",", c.separator)
		if got := read(t, "f.csv", c.top+table, Options{}); !strings.Contains(got, c.want) {
			t.Errorf("%q:\n got %s\nwant %s", strings.Replace(c.top, long, "", 1), got, c.want)
		}
	}
}

func TestHeadersAndRowsMayBeginWithAHash(t *testing.T) {
	for _, c := range []struct{ table, want string }{
		{"#,Notes / 1,pays late / 2,closed", `"#":`},
		{"#id,text / a1,pays late / a2,closed", `"#id":"a1"`},
		{"# of units,Notes / 3,pays late / 4,closed", `"#_of_units":`},
		{"# exported,by us / #id,text / a1,pays late / a2,closed", `"#id":"a1"`},
		{"#hashtag,Notes / #late,pays late / #status,closed", `"#hashtag":"#status"`},
		{"# our,colours / #colour,Notes / #FF0000,pays late / #00FF00,closed", `"#colour":"#FF0000"`},
		{"colour,Notes / #FF0000,pays late / # 2,closed", `"colour":"# 2"`},
		{"#tag,Notes / #a,pays late / #b,closed" + strings.Repeat(" / #c,sold last year", 200), `"#tag":"#a"`},
	} {
		for name, content := range tableFiles(t, c.table) {
			got := remarked(t, name, content)
			for _, want := range []string{name + ":1||pays late", name + ":2||closed", c.want} {
				if !strings.Contains(got, want) {
					t.Errorf("%.60s, %s: %s is missing in %.300s", c.table, name, want, got)
				}
			}
		}
	}
}

// Without usual names, only the rows show which line is the header.
func TestCommentsAboveUnusualNames(t *testing.T) {
	const (
		words   = "Ana,Leeds,The parcel never came\nBo,York,The invoice was wrong\n"
		numbers = "1,Leeds,The parcel never came\n2,York,The invoice was wrong\n"
		header  = "Kunde,Ort,Problem\n"
		named   = `"ort":"Leeds"`
		asTable = "| Leeds | The parcel never came |"
	)
	for _, c := range []struct{ content, text, want string }{
		{"# exported, by us, today\n" + header + words, "", named},
		{"#source:,help desk,v2\n" + header + words, "", named},
		{"#Version: 1.0,a,b\n#Date: x,y,z\n" + header + words, "", named},
		{"# " + header + words, "", named},
		{"#id:text\na:late\n", "", `"#id":"a"`},
		{"# of parcels sent,Ort,Problem\n" + numbers, "", named},
		{"# who,town,problem\nCy,Hull,Thanks\n" + words, "", `"town":"Hull"`},
		{"# exported on 3 May, by the help desk, all towns\n" + words, "", asTable},
		{"# exported on 3 May, by the help desk, all towns\n" + numbers, "", asTable},
		{"# exported,by us,today\n" + words, "column_3", "f.csv|f.csv|\\# exported | by us | today|"},
		{"# exported,by us,today\n" + words, "column_3", "f.csv:2||The parcel never came|"},
		{"# who,town,\n" + words, "column_3", `"town":"Leeds"`},
	} {
		if got := read(t, "f.csv", c.content, Options{Text: strings.Fields(c.text)}); !strings.Contains(got, c.want) {
			t.Errorf("%q:\n got %s\nwant %s", c.content, got, c.want)
		}
	}
}

func TestCommentsAboveOtherTables(t *testing.T) {
	sheet := ZipOf(t, ExcelParts(SheetOf("# a,b,c,d\nItem,Qty\nWinch,3\n"))...)
	for _, c := range []struct{ name, file, content, text, want string }{
		{"a sheet without texts", "f.xlsx", sheet, "", "| Item | Qty |"},
		{"below a title", "f.csv", "Repairs\n# by us,today\nwho,what\nAna,It makes a noise\n", "", `"who":"Ana"`},
		{"a line of spaces", "f.csv", "# by us\nwho,what\n  \nAna,It makes a noise\n", "", `"who":"Ana"`},
		{"a value below the only name", "f.csv", "text\n\"# a, b\"\nlate\n", "", "f.csv:2||late|"},
		{"one column", "f.csv", "# by us, today\ntext\nlate\n", "", "f.csv:1||late|"},
		{"below Excel's hint", "f.csv", "sep=;\n# by us; today\nid;text\na;late\n", "", "a||late|"},
		{"in quotation marks", "f.csv", "\"# by us, today\",x\nid,text\na,late\n", "", "a||late|"},
		{"above quoted values", "f.csv", "# our text is here\n\"who\",\"what\"\n\"Ana\",\"It makes a noise\"\n", "",
			"||It makes a noise"},
		{"a header with two lines", "f.csv", "#,\"a\nb\",text\n1,x,late\n", "", "f.csv:1||late"},
		{"no header", "f.csv", "# by us\nAna,late\n", "column_2", "f.csv:2||late|"},
		{"the line of an error", "f.csv", "# a\n\n# b\nid,text\na,\"late,x\n", "", "from line 5 "},
	} {
		if got := read(t, c.file, c.content, Options{Text: strings.Fields(c.text)}); !strings.Contains(got, c.want) {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}
