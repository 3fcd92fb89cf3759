package pdf

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
)

// FuzzPostScript checks that no page of pdftops makes the search for strike-outs panic.
func FuzzPostScript(f *testing.F) {
	f.Add("9 9 pdfSetupPaper\nq\n[1 0 0 1 0 0] Tm\n1 1 Td\n/F 9 Tf\n(a)\n[6\n0] Tj\n1 3 6 0.5 re\nf\nQ\nQ")
	f.Fuzz(func(_ *testing.T, page string) {
		reader := postScriptReader{onPage: func(d drawing) { d.struckLines().struckCharacters(box{0, 0, 9, 9}, 3) }}
		_ = reader.read(strings.NewReader("%%Page: 1 1\n" + page + "\n%%PageTrailer\n")) // it may refuse the page
	})
}

// FuzzPDFLayout places words anywhere. Each of them must be in the text, once.
func FuzzPDFLayout(f *testing.F) {
	f.Add([]byte{10, 10, 20, 10, 80, 10, 20, 10, 10, 24, 20, 10, 80, 24, 20, 10, 10, 36, 90, 10})
	f.Fuzz(func(t *testing.T, boxes []byte) {
		layout := "<body><page>"
		n := min(len(boxes)/4, 200)
		for i := range n {
			x, y := int(boxes[4*i]), int(boxes[4*i+1])
			width, height := int(boxes[4*i+2]), int(boxes[4*i+3]%16)
			at := fmt.Sprintf(`xMin="%d" yMin="%d" xMax="%d" yMax="%d"`, x, y, x+width, y+height)
			layout += fmt.Sprintf("<line %s><word %[1]s>%sw%dw</word></line>", at, strings.Repeat("a ", width%7), i)
		}
		l := layoutReader{left: limit.MaxTextFile}
		if err := l.read(strings.NewReader(layout + "</page>")); err != nil {
			t.Fatal(err)
		}
		joinDividedWords(l.pages, "")
		for i := range n {
			if strings.Count(l.pages[0], fmt.Sprintf("w%dw", i)) != 1 {
				t.Fatalf("word %d: %s", i, l.pages[0])
			}
		}
	})
}
