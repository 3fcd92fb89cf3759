package pdf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
)

// This file finds struck-out text. A PDF file has no such format: it draws a line over the text, or has an annotation
// that does. pdftotext doesn't report lines, so they come from pdftops, together with the position of each glyph.
//
// "pdftocairo -svg" also has the lines, but takes about twice the time and up to five times the memory.

// strikeOutTimeout is how long pdftops may take. It is a third of what a node allows for a file, so that a long file
// loses only the marks of its last pages.
const strikeOutTimeout = 10 * time.Second

// These are in ems of the text.
const (
	// A strike-out is between these heights above the baseline. Programs draw it at about 0.3. An underline is below
	// the baseline, and an overline or a fraction bar is above the lower-case letters.
	lowestStrike, highestStrike = 0.15, 0.5
	// thickestStrike tells a line from a highlight or a shaded cell.
	thickestStrike = 0.25
	// maxOverhang is how far a line that fits a text may reach beyond it.
	maxOverhang = 1.0
	// maxShortfall is by how much a strike-out may be shorter than a glyph. The side bearings of a letter are wider.
	maxShortfall = 0.05
)

// maxRulesAtGlyph bounds the rules at the height of one glyph. With more, it is the label of a hatched drawing.
const maxRulesAtGlyph = 64

// struckLines has the glyphs of those lines of a page that are struck out at least in part, from the left.
type struckLines []glyph

// findStrikeOuts returns the struck lines of each page. After an error it returns those of the pages before.
func findStrikeOuts(ctx context.Context, file string) ([]struckLines, error) {
	program, err := exec.LookPath("pdftops")
	if err != nil {
		return nil, errors.New("poppler's pdftops isn't installed")
	}
	printed, err := copyForPrinting(file)
	if err != nil {
		return nil, err
	}
	defer os.Remove(printed)
	ctx, cancel := context.WithTimeout(ctx, strikeOutTimeout)
	defer cancel()

	var pages []struckLines
	room := limit.MaxElements * 4 // glyphs, which take 40 bytes each
	reader := postScriptReader{onPage: func(page drawing) {
		lines := page.struckLines()
		room -= len(lines) + 1
		if room < 0 {
			cancel()
			return
		}
		pages = append(pages, lines)
	}}
	cmd := exec.CommandContext(ctx, program, "-q",
		"-level3", "-passfonts", // copy inline pictures as they are compressed, and embed no substitute fonts
		"-rasterize", "never", // a page with transparency would become one picture
		"-origpagesizes", "-nocrop", "-noshrink", "-nocenter", // the coordinates of pdftotext
		printed, "-")
	err = runPoppler(ctx, cmd, reader.read)
	switch {
	case room < 0:
		return pages, errors.New("there is too much of it")
	case err != nil && ctx.Err() != nil:
		return pages, fmt.Errorf("pdftops took longer than %s", strikeOutTimeout)
	case err != nil:
		return pages, errors.New("pdftops failed")
	}
	return pages, nil
}

// struckLines marks the glyphs that a rule strikes out, and returns them with the others on their baselines.
func (d drawing) struckLines() struckLines {
	rules := joinRules(d.rules)
	crossed := make([][]int, len(rules)) // for each rule, the indexes of the glyphs that it runs through
	for i, g := range d.glyphs {
		from := sort.Search(len(rules), func(r int) bool { return rules[r].y >= g.baseline-highestStrike*g.size })
		to := sort.Search(len(rules), func(r int) bool { return rules[r].y > g.baseline-lowestStrike*g.size })
		if to-from > maxRulesAtGlyph {
			continue
		}
		for r := from; r < to; r++ {
			reaches := rules[r].left <= g.centre() && g.centre() <= rules[r].right
			if reaches && rules[r].thickness <= thickestStrike*g.size {
				crossed[r] = append(crossed[r], i)
			}
		}
	}

	baselines := map[float64]bool{} // rounded to points
	for r, indexes := range crossed {
		if len(indexes) == 0 || !d.isStrikeOut(rules[r], indexes) {
			continue
		}
		for _, i := range indexes {
			d.glyphs[i].struck = true
			baselines[math.Round(d.glyphs[i].baseline)] = true
		}
	}

	var lines struckLines
	for _, g := range d.glyphs {
		if baselines[math.Round(g.baseline)] {
			lines = append(lines, g)
		}
	}
	slices.SortFunc(lines, func(a, b glyph) int { return cmp.Compare(a.centre(), b.centre()) })
	return lines
}

// joinRules sorts rules from the top, and joins those that continue each other. TeX draws a strike-out word by word,
// and Word the border of a table cell by cell.
func joinRules(rules []rule) (joined []rule) {
	const maxGap = 0.5 // points
	for i := range rules {
		rules[i].y = math.Round(rules[i].y*10) / 10 // the pieces differ by rounding errors
	}
	slices.SortFunc(rules, func(a, b rule) int { return cmp.Or(cmp.Compare(a.y, b.y), cmp.Compare(a.left, b.left)) })
	for _, r := range rules {
		if len(joined) > 0 {
			last := &joined[len(joined)-1]
			// A highlight may have the same middle as the strike-out on it.
			alike := r.y == last.y && math.Abs(r.thickness-last.thickness) < maxGap
			if alike && r.left <= last.right+maxGap {
				last.right = max(last.right, r.right)
				last.glyphsBefore = min(last.glyphsBefore, r.glyphsBefore)
				continue
			}
		}
		joined = append(joined, r)
	}
	return joined
}

// isStrikeOut reports whether a rule is meant for the glyphs that it runs through, which are given by their indexes.
// The grid of a chart also runs through a label, and the border of a table through text that overflows its cell.
func (d drawing) isStrikeOut(r rule, crossed []int) bool {
	first := d.glyphs[crossed[0]]
	left, right := first.left, first.right
	covered := 0.0
	for _, i := range crossed {
		g := d.glyphs[i]
		// Text with an outline or another effect is also drawn as paths, and the eye of an "e" is as flat as a rule.
		// But such a part of a glyph lies between its side bearings, while a strike-out spans the whole advance.
		if r.right-r.left < g.right-g.left-maxShortfall*g.size {
			return false
		}
		left = min(left, g.left)
		right = max(right, g.right)
		covered += g.right - g.left
	}
	mostlyText := 2*covered >= r.right-r.left
	overhang := max(left-r.left, r.right-right)
	endsAtText := overhang <= maxOverhang*first.size
	if r.glyphsBefore <= crossed[0] {
		// The text is painted over the rule. TeX strikes out in this order, but so is a caption put on a line, with a
		// background that hides the line. And TeX's root sign hangs below its baseline, so the bar of a fraction above
		// it has the height of a strike-out. That bar goes on over the radicand, which is long for so little text.
		return mostlyText && endsAtText && overhang <= covered/4
	}
	return mostlyText || endsAtText
}

// struckCharacters reports for each of the characters of a word whether it is struck out. It returns nil if none is.
func (s struckLines) struckCharacters(word box, characters int) []bool {
	// The box reaches from the font's ascent to its descent, so the baseline is in its lower part.
	const highestBaseline, lowestBaseline = 0.4, 1.05 // in heights of the box, from its top
	// maxCompared bounds the glyphs above and below a word that are looked at.
	const maxCompared = 10_000

	from := sort.Search(len(s), func(i int) bool { return s[i].centre() >= word.left })
	var glyphs []bool
	for _, g := range s[from:min(from+maxCompared, len(s))] {
		if g.centre() > word.right {
			break
		}
		if depth := (g.baseline - word.top) / word.height(); highestBaseline < depth && depth < lowestBaseline {
			glyphs = append(glyphs, g.struck)
		}
	}
	if !slices.Contains(glyphs, true) {
		return nil
	}
	struck := make([]bool, characters)
	for i := range struck {
		struck[i] = glyphs[i*len(glyphs)/characters] // a ligature is one glyph for several characters
	}
	return struck
}

// longDashes have no side bearings in many fonts, so their own outlines look like strike-outs.
const longDashes = "‒–—―−─"

// onlyDashesAreStruck reports whether a word has no struck-out character other than long dashes. struck is the result
// of struckCharacters.
func onlyDashesAreStruck(word string, struck []bool) bool {
	for i, r := range []rune(word)[:len(struck)] {
		if struck[i] && !strings.ContainsRune(longDashes, r) {
			return false
		}
	}
	return true
}
