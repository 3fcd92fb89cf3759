package office

import (
	"cmp"
	"strconv"
	"strings"
)

// toggle is a property that a style or a run switches on or off, or leaves as it is inherited.
type toggle int8

const (
	inherited toggle = iota
	off
	on
)

func toggleOf(property *element) toggle {
	switch {
	case property == nil:
		return inherited
	case property.on():
		return on
	}
	return off
}

// runStyle has the properties of a run that change its meaning. Zero values are inherited.
type runStyle struct {
	vertAlign, font              string
	symbolFont                   string // for what is not ASCII
	position                     string // above the baseline, in half points
	strike, doubleStrike, hidden toggle
	noteMark                     bool
}

func runStyleOf(properties *element) runStyle {
	fonts := properties.child("rFonts")
	return runStyle{
		vertAlign:    properties.child("vertAlign").attr("val"),
		position:     properties.child("position").attr("val"),
		font:         cmp.Or(fonts.attr("asciiTheme"), fonts.attr("ascii")),
		symbolFont:   cmp.Or(fonts.attr("hAnsiTheme"), fonts.attr("hAnsi")),
		strike:       toggleOf(properties.child("strike")),
		doubleStrike: toggleOf(properties.child("dstrike")),
		hidden:       toggleOf(properties.child("vanish")),
	}
}

// over returns s with what it inherits from base.
func (s runStyle) over(base runStyle) runStyle {
	return runStyle{
		vertAlign:    cmp.Or(s.vertAlign, base.vertAlign),
		position:     cmp.Or(s.position, base.position),
		font:         cmp.Or(s.font, base.font),
		symbolFont:   cmp.Or(s.symbolFont, base.symbolFont),
		strike:       cmp.Or(s.strike, base.strike),
		doubleStrike: cmp.Or(s.doubleStrike, base.doubleStrike),
		hidden:       cmp.Or(s.hidden, base.hidden),
		noteMark:     s.noteMark || base.noteMark,
	}
}

// wordStyle is what a style, or the properties of a paragraph, mean for the text. Zero values are inherited.
type wordStyle struct {
	basedOn     string
	heading     int // its level; negative for body text
	title       bool
	list, level string // numId and ilvl
	listStyle   string // the id of the style that names the list
	run         runStyle
}

// over returns s with what it inherits from base.
func (s wordStyle) over(base wordStyle) wordStyle {
	s.heading = cmp.Or(s.heading, base.heading)
	s.list = cmp.Or(s.list, base.list)
	s.level = cmp.Or(s.level, base.level)
	s.listStyle = cmp.Or(s.listStyle, base.listStyle)
	s.run = s.run.over(base.run)
	return s
}

// with returns the style as the properties of a paragraph change it.
func (s wordStyle) with(properties *element) wordStyle {
	const bodyText = 9 // the outline levels 0 to 8 are headings
	if level := properties.child("outlineLvl").number("val", -1); level >= bodyText {
		s.heading = -1
	} else if level >= 0 {
		s.heading = level + 1
	}
	s.list = cmp.Or(properties.child("numPr", "numId").attr("val"), s.list)
	if level := properties.child("numPr", "ilvl").attr("val"); level != "" {
		s.level = level
		s.listStyle = "" // an explicit level wins over the one that names the style
	}
	return s
}

// nameSeparators removes what may stand between the words of the name of a style.
var nameSeparators = strings.NewReplacer("_", "", "-", "", " ", "", ".", "")

// styleNamed returns what the name of a built-in style implies, such as "heading 1" or "Title".
func styleNamed(name string) (style wordStyle) {
	name = strings.ToLower(nameSeparators.Replace(name))
	if level, ok := strings.CutPrefix(name, "heading"); ok {
		style.heading, _ = strconv.Atoi(level)
	}
	style.title = name == "title"
	style.run.noteMark = name == "footnotereference" || name == "endnotereference"
	return style
}

// wordStyles has the styles by id, each with what it inherits. Word localises the ids ("berschrift1" in German), but
// not the names ("heading 1"), so headings are recognised by name.
type wordStyles map[string]wordStyle

func (c *Container) wordStyles(links []link) wordStyles {
	const maxBases = 16 // styles may be based on each other in a circle
	own := wordStyles{}
	for _, part := range c.linked(links, "styles") {
		for e := range c.elements(part, "style") {
			style := styleNamed(e.child("name").attr("val")).with(e.child("pPr"))
			style.basedOn = e.child("basedOn").attr("val")
			style.run = runStyleOf(e.child("rPr")).over(style.run)
			if e.child("pPr", "numPr") != nil {
				style.listStyle = e.attr("styleId")
			}
			own[e.attr("styleId")] = style
		}
	}
	styles := make(wordStyles, len(own))
	for id, style := range own {
		base := style
		for i := 0; i < maxBases && base.basedOn != ""; i++ {
			base = own[base.basedOn]
			style = style.over(base)
		}
		styles[id] = style
	}
	return styles
}

// named returns the style that an element refers to. If the file doesn't define it, its id is taken for its name.
func (styles wordStyles) named(reference *element) wordStyle {
	if style, ok := styles[reference.attr("val")]; ok {
		return style
	}
	return styleNamed(reference.attr("val"))
}

// ofParagraph returns the style of a paragraph with these properties.
func (styles wordStyles) ofParagraph(properties *element) wordStyle {
	return styles.named(properties.child("pStyle")).with(properties)
}

// ofRun returns the style of a run with these properties, in a paragraph whose style has the given one.
func (styles wordStyles) ofRun(paragraph runStyle, properties *element) runStyle {
	character := styles.named(properties.child("rStyle")).run
	// A toggle property that both styles switch on is off (ECMA-376 part 1, 17.7.3).
	if character.strike == on && paragraph.strike == on {
		character.strike = off
	}
	if character.hidden == on && paragraph.hidden == on {
		character.hidden = off
	}
	return runStyleOf(properties).over(character.over(paragraph))
}
