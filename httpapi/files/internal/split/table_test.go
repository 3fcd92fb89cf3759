package split

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestOnlyThePaddingOfTablesIsRemoved(t *testing.T) {
	const padded, plain = "| a   |    b |\n| :---- | ----: |\n| x  y \\|  z |      |\n",
		"| a | b |\n| :--- | ---: |\n| x  y \\|  z |  |\n"
	indented := func(by, text string) string { return by + strings.ReplaceAll(text, "\n|", "\n"+by+"|") }
	for text, want := range map[string]string{
		"a  |  b\n\n" + padded:             "a  |  b\n\n" + plain,
		"- x\n\n" + indented("  ", padded): "- x\n\n" + indented("  ", plain),
		indented("> ", padded):             indented("> ", plain),
		"```\n" + padded + "```\n":         "```\n" + padded + "```\n",
		"a    | b\n-----|-----\nc    | d":  "a | b\n---|---\nc | d",
		"| a |  |\n|-|-|\n|  | b |\n":      "| a |  |\n|-|-|\n|  | b |\n",
	} {
		if got := WithoutPadding(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestEveryCellStandsBelowTheNameOfItsColumn(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 60 {
		columns := 1 + random.IntN(60)
		o := Options{Target: 300 + random.IntN(700), Window: 256 * random.IntN(2)}
		row := func(cell func(column int) string) string {
			line := "|"
			for column := range columns {
				line += fmt.Sprintf(" %-30s |", cell(column))
			}
			return line + "\n"
		}
		text := row(func(column int) string { return fmt.Sprint("name of c", column) }) +
			row(func(int) string { return strings.Repeat("-", 30) })
		const rows = 20
		for r := range rows {
			text += row(func(column int) string { return fmt.Sprintf("r%dc%d", r, column) })
		}
		var cells []string
		for _, snippet := range Text(text, o) {
			if !o.Fits(snippet) {
				t.Fatalf("%+v: %q is too large", o, snippet)
			}
			for table := range strings.SplitSeq(snippet, "\n\n") {
				lines := strings.Split(table, "\n")
				if len(lines) < 3 {
					t.Fatalf("%+v: %q has no row", o, snippet)
				}
				header := cellsOf(lines[0])
				for _, line := range lines[2:] {
					for i, cell := range cellsOf(line) {
						_, column, isCell := strings.Cut(strings.TrimSpace(cell), "c")
						if isCell && strings.TrimSpace(header[i]) != "name of c"+column {
							t.Fatalf("%+v: %q stands below %q in %q", o, cell, header[i], snippet)
						}
						if isCell {
							cells = append(cells, strings.TrimSpace(cell))
						}
					}
				}
			}
		}
		slices.Sort(cells)
		if got := len(slices.Compact(cells)); got != rows*columns {
			t.Fatalf("%+v: %d of %d cells", o, got, rows*columns)
		}
	}
}
