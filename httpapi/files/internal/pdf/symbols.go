package pdf

import (
	"bufio"
	"context"
	"io"
	"os/exec"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// Office writes the characters of symbol fonts to PDF files as codes in the private use area, and only their font says
// what they show. pdftotext doesn't name fonts, so they are looked up with pdftohtml, which poppler also has.

// pageSymbol is a code on a page, which is counted from 0.
type pageSymbol struct {
	page int
	code rune
}

// pdfSymbols has what codes show.
type pdfSymbols map[pageSymbol]string

const unknownSymbol = string(utf8.RuneError)

// replaceSymbols replaces the codes of symbol fonts in the pages of a file. Unknown ones become U+FFFD, as in
// markup.InFonts.
func replaceSymbols(ctx context.Context, file string, pages []string) {
	var symbols pdfSymbols
	for i, page := range pages {
		if !strings.ContainsFunc(page, markup.IsSymbolCode) {
			continue
		}
		if symbols == nil { // few files have such codes, so pdftohtml runs only for those
			symbols = pdfSymbols{}
			cmd := exec.CommandContext(ctx, "pdftohtml", "-xml", "-stdout", "-i", "-hidden", "-enc", "UTF-8", file)
			if runPoppler(ctx, cmd, symbols.read) != nil {
				clear(symbols) // the rest of the text is still worth storing
			}
		}
		var out strings.Builder
		for _, r := range page {
			if shown, ok := symbols[pageSymbol{i, r}]; ok {
				out.WriteString(shown)
			} else if markup.IsSymbolCode(r) {
				out.WriteString(unknownSymbol)
			} else {
				out.WriteRune(r)
			}
		}
		pages[i] = out.String()
	}
}

var (
	// pdfFont matches the id and the name of a font, without the prefix of a subset: ABCDEF+Wingdings2.
	pdfFont = regexp.MustCompile(`^\s*<fontspec id="(\d{1,9})".* family="(?:[A-Z]{6}\+)?([A-Za-z]{1,32}?)(?:MT)?` +
		`(?:(?: |#20)?([23]))?(?:[-,][^"]*)?"`)
	pdfText = regexp.MustCompile(`^<text [^>]*font="(\d+)">`)
)

// read reads the output of "pdftohtml -xml", which has a line for each page, font and run of text.
func (s pdfSymbols) read(r io.Reader) error {
	fonts := map[string]string{} // names by id
	page := -1
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLayoutToken)
	for lines.Scan() {
		line := lines.Text()
		if strings.HasPrefix(line, "<page ") {
			page++
		} else if font := pdfFont.FindStringSubmatch(line); font != nil {
			fonts[font[1]] = font[2] + " " + font[3]
		} else if text := pdfText.FindStringSubmatch(line); text != nil {
			s.add(page, fonts[text[1]], line)
		}
		if len(fonts)+len(s) > limit.MaxElements {
			return limit.ErrElements
		}
	}
	return lines.Err()
}

// add notes the codes in a text. One that a page has in two fonts is unknown, because either may be meant.
func (s pdfSymbols) add(page int, font, text string) {
	for _, code := range text {
		if !markup.IsSymbolCode(code) {
			continue
		}
		at := pageSymbol{page, code}
		shown := markup.InFonts(font, "", string(code))
		if earlier, ok := s[at]; ok && earlier != shown {
			shown = unknownSymbol
		}
		s[at] = shown
	}
}
