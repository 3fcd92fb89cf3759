package files

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// rentLine is a line in which "400" reaches from x = 95.9 to 112.6.
const rentLine = "BT /F 10 Tf 72 700 Td (Rent 400500 a month) Tj ET\n"

func TestStruckOutTextOfAPDFIsMarked(t *testing.T) {
	needPDFToText(t)
	const (
		plain      = "Rent 400500 a month"
		all        = "~~Rent 400500 a month~~"
		part       = "Rent ~~400~~500 a month"
		annotation = "/Annots[<</Type/Annot/Rect[72 698 168 708]/QuadPoints[72 708 168 708 72 698 168 698]/C[1 0 0]"
	)
	// These are shapes of Helvetica, in thousandths of an em.
	const (
		eyeOfE = "130 302 m 424 302 l 418 400 365 462 279 462 c 195 462 137 395 130 302 c h"
		barOfH = "79 333 567 86 re"
		hyphen = "44 232 245 90 re"
		enDash = "0 240 556 73 re"
		emDash = "0 240 1000 73 re"
	)
	// drawn returns a text of 10 points, with a shape of the glyph that begins at x.
	drawn := func(text string, x float64, shape string) string {
		return fmt.Sprintf("BT /F 10 Tf 72 700 Td (%s) Tj ET q 0.01 0 0 0.01 %g 700 cm 10 w %s Q", text, x, shape)
	}
	table := pdfColumnAt(72, "Part/Hose/Valve") + pdfColumnAt(200, "Price/2.10/9.00")
	for _, c := range []struct{ name, entries, page, want string }{
		{"a stroke", "", rentLine + "72 703 m 168 703 l S", all},
		{"a thin rectangle through part of a word", "", rentLine + "95.9 702.5 16.7 0.6 re f", part},
		{"two lines", "", rentLine + "72 702 96 0.4 re 72 703.5 96 0.4 re f", all},
		{"pieces before the text, as in TeX", "", "72 702.4 m 90 702.4 l S 90 702.4 m 168 702.4 l S " + rentLine, all},
		{"the same for one letter", "", "72 702.4 m 78.7 702.4 l S BT /F 10 Tf 72 700 Td (V) Tj ET", "~~V~~"},
		{"scaled and flipped", "", rentLine + "q 0.5 0 0 -0.5 0 842 cm 144 277 192 1 re f Q", all},
		{"a rotated page", "/Rotate 90", "0 1 -1 0 800 0 cm " + rentLine + "72 703 m 168 703 l S", all},
		{"an annotation", annotation + "/Subtype/StrikeOut/F 4>>]", rentLine, all},
		{"an annotation without flags", annotation + "/Subtype/StrikeOut>>]", rentLine, all},
		{"a row of a table", "", table + "72 689 m 222 689 l S",
			"| Part | Price |⏎|-|-|⏎| ~~Hose~~ | ~~2.10~~ |⏎| Valve | 9.00 |"},
		{"a divided word", "", pdfColumnAt(72, "It needs main-/tenance daily.") + "72 703 70 1 re 72 689 40 1 re f",
			"~~It needs maintenance~~ daily."},
		{"a narrow letter", "", "BT /F 10 Tf 72 700 Td (Vial) Tj ET 78.7 702.5 2.1 0.7 re f", "V~~i~~al"},
		{"a hyphen", "", "BT /F 10 Tf 72 700 Td (e-mail) Tj ET 77.56 702.5 3.33 0.6 re f", "e~~-~~mail"},
		{"a dash between words", "", `BT /F 10 Tf 72 700 Td (10 \261 20) Tj ET 72 703 m 106 703 l S`, "~~10 – 20~~"},
		{"an outlined letter that is struck out", "", drawn("Rent", 79.22, eyeOfE+" S") + " 72 703 m 94 703 l S",
			"~~Rent~~"},

		{"an outlined letter", "", drawn("Rent", 79.22, eyeOfE+" S"), "Rent"},
		{"a letter that is drawn as a shape", "", drawn("Rent", 79.22, eyeOfE+" f"), "Rent"},
		{"a bar that is a contour of its own", "", drawn("Hose", 72, barOfH+" f"), "Hose"},
		{"an outlined hyphen", "", drawn("3-5", 77.56, hyphen+" S"), "3-5"},
		{"an outlined dash", "", drawn(`3\2615`, 77.56, enDash+" S"), "3–5"},
		{"a dash that is drawn as a shape", "", drawn(`3 \320 5`, 80.34, emDash+" f"), "3 — 5"},
		{"a hidden annotation", annotation + "/Subtype/StrikeOut/F 2>>]", rentLine, plain},
		{"an annotation that underlines", annotation + "/Subtype/Underline/F 4>>]", rentLine, plain},
		{"an annotation that highlights", annotation + "/Subtype/Highlight/F 4>>]", rentLine, plain},
		{"an underline", "", rentLine + "72 698.5 m 168 698.5 l S", plain},
		{"the line of a form", "", rentLine + "72 700.5 m 168 700.5 l S", plain},
		{"an overline or fraction bar above", "", rentLine + "72 708 m 168 708 l S", plain},
		{"a fraction bar beside", "", rentLine + "170 702.5 m 190 702.5 l S", plain},
		{"a fraction bar above the root sign of TeX, which hangs below its baseline", "",
			"72 702.2 m 84 702.2 l S BT /F 10 Tf 72 700 Td (V) Tj ET", "V"},
		{"a highlight", "", "72 698 96 10 re f " + rentLine, plain},
		{"a clipping path", "", "q 72 702.5 96 0.6 re W n Q " + rentLine + "0 0 9 9 re f", plain},
		{"the grid of a chart", "", rentLine + "20 703 m 500 703 l S", plain},
		{"a caption on a line", "", "40 703 m 200 703 l S 1 g 70 697 100 12 re f 0 g " + rentLine, plain},
		{"an annotation in a text", "", "BT /F 10 Tf 72 700 Td (<</Type/Annot/Subtype/StrikeOut>> /Image ) Tj ET",
			"<</Type/Annot/Subtype/StrikeOut>> /Image"},
		{"operators in a text", "", "BT /F 10 Tf 72 700 Td (72 703 m 168 703 l S) Tj ET", "72 703 m 168 703 l S"},
	} {
		got := read(t, "f.pdf", pdfWith("(anonymous)", c.entries, c.page+"\n"), Options{})
		if want := "f.pdf|f.pdf|# Page 1⏎⏎" + c.want + "|{"; !strings.HasPrefix(got, want) {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, want)
		}
	}
}

func TestAPDFIsReadWithoutPDFToPS(t *testing.T) {
	needPDFToText(t)
	program, _ := exec.LookPath("pdftotext")
	dir := t.TempDir()
	if err := os.Symlink(program, filepath.Join(dir, "pdftotext")); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	result, err := ReadFile("f.pdf", []byte(pdfOf("", rentLine+"72 703 m 168 703 l S\n")), Options{})
	if err != nil || len(result.Documents) != 1 {
		t.Fatalf("%v, %+v", err, result)
	}
	const want = "isn't marked from page 1 on: poppler's pdftops isn't installed"
	if notes := strings.Join(result.Notes, "\n"); !strings.Contains(notes, want) {
		t.Errorf("the notes are %q", notes)
	}
}
