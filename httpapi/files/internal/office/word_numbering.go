package office

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

const (
	// listLevels is how many levels a list has in Word and PowerPoint.
	listLevels = 9
	// maxLabel is the length of the longest pattern for the numbers of a list, in bytes.
	maxLabel = 256
)

// listLevel says how the paragraphs at one level of a list are numbered.
type listLevel struct {
	format, pattern, font string // in the pattern, %1 stands for the number of the first level
	style                 string // the id of the paragraph style that has this level
	start                 int
	restartAfter          int  // a paragraph at one of the first restartAfter levels restarts this one
	legal                 bool // all numbers in the pattern are decimal
}

func listLevelOf(e *element) *listLevel {
	level := &listLevel{
		format:       e.first("numFmt").attr("val"),
		pattern:      e.child("lvlText").attr("val"),
		font:         e.child("rPr", "rFonts").attr("ascii"),
		style:        e.child("pStyle").attr("val"),
		start:        e.child("start").number("val", 0),
		restartAfter: e.child("lvlRestart").number("val", listLevels),
		legal:        e.child("isLgl").on(),
	}
	if level.format == "custom" {
		level.format, _, _ = strings.Cut(e.first("numFmt").attr("format"), ",") // "001, 002, 003, ..."
	}
	if len(level.pattern) > maxLabel || e.child("rPr", "vanish").on() {
		level.pattern = ""
	}
	return level
}

// wordList is a numbering instance (num). All instances of one abstract numbering count together.
type wordList struct {
	abstract string
	levels   [listLevels]*listLevel
	restarts map[int]int // the number with which a level begins when this instance first uses it
}

// listCounter is the last number at a level, if it has one since its restart.
type listCounter struct {
	number int
	begun  bool
}

// wordNumbering computes the numbers of paragraphs, which the file doesn't store (ECMA-376 part 1, 17.9).
type wordNumbering struct {
	lists    map[string]*wordList                // by numId
	counters map[string]*[listLevels]listCounter // by abstractNumId
}

func newWordNumbering(root *element, styles wordStyles) *wordNumbering {
	n := &wordNumbering{lists: map[string]*wordList{}, counters: map[string]*[listLevels]listCounter{}}
	levels := map[string][listLevels]*listLevel{} // by abstractNumId
	styleLinks := map[string]string{}             // by abstractNumId
	for _, e := range root.all("abstractNum") {
		var own [listLevels]*listLevel
		for _, level := range e.all("lvl") {
			own[levelIndex(level.attr("ilvl"))] = listLevelOf(level)
		}
		levels[e.attr("abstractNumId")] = own
		styleLinks[e.attr("abstractNumId")] = e.child("numStyleLink").attr("val")
	}
	abstracts := map[string]string{} // by numId
	for _, e := range root.all("num") {
		abstracts[e.attr("numId")] = e.child("abstractNumId").attr("val")
	}
	for _, e := range root.all("num") {
		abstract := abstracts[e.attr("numId")]
		if style := styleLinks[abstract]; style != "" { // the levels are those of a list style
			abstract = cmp.Or(abstracts[styles[style].list], abstract)
		}
		list := &wordList{abstract: abstract, levels: levels[abstract], restarts: map[int]int{}}
		for _, override := range e.all("lvlOverride") {
			list.override(override)
		}
		n.lists[e.attr("numId")] = list
	}
	return n
}

func levelIndex(text string) int {
	level, _ := strconv.Atoi(text)
	return min(max(level, 0), listLevels-1)
}

func (l *wordList) override(e *element) {
	at := levelIndex(e.attr("ilvl"))
	if level := e.child("lvl"); level != nil {
		l.levels[at] = listLevelOf(level)
	}
	if start := e.child("startOverride"); start != nil && l.levels[at] != nil {
		level := *l.levels[at] // a copy, because the other instances share the level
		level.start = start.number("val", 0)
		l.levels[at] = &level
		l.restarts[at] = level.start
	}
}

// restart begins all lists anew, as the notes and the headers do.
func (n *wordNumbering) restart() { n.counters = map[string]*[listLevels]listCounter{} }

// next counts a paragraph. It returns its label and level, and whether it is in a list.
func (n *wordNumbering) next(style wordStyle) (label string, at int, inList bool) {
	if style.list == "" || style.list == "0" { // 0 switches off the numbering that a style gives
		return "", 0, false
	}
	list := n.lists[style.list]
	at = levelIndex(style.level)
	if list == nil {
		return "", at, true
	}
	// A paragraph that gets its list from a style is at the level which names that style.
	for i, level := range list.levels {
		if level != nil && style.listStyle != "" && level.style == style.listStyle {
			at = i
		}
	}
	if list.levels[at] == nil {
		return "", at, true
	}
	if n.counters[list.abstract] == nil {
		n.counters[list.abstract] = new([listLevels]listCounter)
	}
	list.count(at, n.counters[list.abstract])
	return list.label(at, n.counters[list.abstract]), at, true
}

// count advances the counter of a level, and restarts the deeper ones.
func (l *wordList) count(at int, counters *[listLevels]listCounter) {
	for i, level := range l.levels {
		start, restarts := l.restarts[i]
		switch {
		case level == nil:
		case i > at: // a deeper level restarts, unless its lvlRestart says otherwise
			counters[i].begun = counters[i].begun && at >= level.restartAfter
		case i == at && restarts: // a startOverride applies once
			counters[i] = listCounter{start, true}
			delete(l.restarts, i)
		case !counters[i].begun: // a skipped outer level begins too, so 1.1.1 directly below 1 is followed by 1.2
			counters[i] = listCounter{level.start, true}
			delete(l.restarts, i)
		case i == at:
			counters[i].number++
		}
	}
}

// label returns the bullet of a level, or its pattern with the current numbers filled in.
func (l *wordList) label(at int, counters *[listLevels]listCounter) string {
	own := l.levels[at]
	if own.format == "bullet" {
		return bulletLabel(own.font, own.pattern)
	}
	label := own.pattern
	for i, level := range l.levels {
		number := ""
		if level != nil && i <= at {
			format := level.format
			if own.legal && format != "decimalZero" {
				format = "decimal"
			}
			number = markup.FormatNumeral(counters[i].number, format)
		}
		label = strings.ReplaceAll(label, "%"+strconv.Itoa(i+1), number)
	}
	return markup.OneLine(label)
}
