package office

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// This file has the bullets and numbers of a slide's paragraphs, and what its placeholders inherit from the layout and
// the master.

// bullet is the character, picture or number in front of a paragraph.
type bullet struct {
	kind  string // the name of its element; "" if it is inherited
	text  string // the character, or the scheme of the numbers
	font  string
	start int
}

func bulletOf(properties *element) bullet {
	b := bullet{font: properties.child("buFont").attr("typeface")}
	for _, kind := range []string{"buNone", "buChar", "buBlip", "buAutoNum"} {
		if e := properties.child(kind); e != nil {
			b.kind = kind
			b.text = cmp.Or(e.attr("char"), e.attr("type"))
			b.start = e.number("startAt", 1)
		}
	}
	b.text = b.text[:min(len(b.text), maxLabel)]
	return b
}

// over returns b with what it inherits from base. The font is inherited independently of the kind of bullet.
func (b bullet) over(base bullet) bullet {
	base.font = cmp.Or(b.font, base.font)
	if b.kind == "" {
		return base
	}
	b.font = base.font
	return b
}

// autoNumbering numbers the paragraphs of a shape. A level restarts after a paragraph at an outer level, and at one of
// its own level that has another bullet, scheme or first number.
type autoNumbering [listLevels]struct {
	scheme       string
	start, count int
}

// next counts a paragraph and returns its label.
func (n *autoNumbering) next(level int, b bullet) string {
	clear(n[level+1:])
	counter := &n[level]
	if b.kind != "buAutoNum" {
		clear(n[level : level+1])
		return bulletLabel(b.font, b.text)
	}
	if counter.scheme != b.text || counter.start != b.start {
		counter.scheme = b.text
		counter.start = b.start
		counter.count = 0
	}
	counter.count++
	return autoNumber(counter.start+counter.count-1, b.text)
}

// autoNumberFormats maps the prefixes of PowerPoint's numbering schemes to Word's formats.
var autoNumberFormats = map[string]string{
	"alphaLc": "lowerLetter", "alphaUc": "upperLetter", "romanLc": "lowerRoman", "romanUc": "upperRoman",
	"circleNum": "decimalEnclosedCircle", "ea1": "chineseCounting", "hebrew2": "hebrew2", "arabic1": "arabicAlpha",
}

// autoNumber returns a number in a scheme such as alphaLcParenBoth (ST_TextAutonumberScheme).
func autoNumber(n int, scheme string) string {
	number := strconv.Itoa(n)
	for prefix, format := range autoNumberFormats {
		if strings.HasPrefix(scheme, prefix) {
			number = markup.FormatNumeral(n, format)
		}
	}
	switch {
	case strings.HasSuffix(scheme, "ParenBoth"):
		return "(" + number + ")"
	case strings.HasSuffix(scheme, "ParenR"):
		return number + ")"
	case strings.HasSuffix(scheme, "Plain"):
		return number
	}
	return number + "."
}

// shapeLook is the position of a shape, if it has one, and its bullets by level.
type shapeLook struct {
	frame   frame
	placed  bool
	bullets [listLevels]bullet
}

func lookOf(shape *element) shapeLook {
	xfrm := cmp.Or(shape.child("spPr", "xfrm"), shape.child("xfrm"))
	return shapeLook{
		frame:   frameOf(xfrm.child("off"), xfrm.child("ext")),
		placed:  xfrm.child("off") != nil,
		bullets: bulletsOf(shape.child("txBody", "lstStyle")),
	}
}

func bulletsOf(style *element) (bullets [listLevels]bullet) {
	for level := 0; style != nil && level < listLevels; level++ {
		bullets[level] = bulletOf(style.child("lvl" + strconv.Itoa(level+1) + "pPr"))
	}
	return bullets
}

// over returns l with what it inherits from base.
func (l shapeLook) over(base shapeLook) shapeLook {
	if !l.placed {
		l.frame = base.frame
		l.placed = base.placed
	}
	for level, b := range l.bullets {
		l.bullets[level] = b.over(base.bullets[level])
	}
	return l
}

// slideLayout has the placeholders of a layout or a master, each with what it inherits.
type slideLayout struct {
	byIndex, byType map[string]*shapeLook
	master          *slideLayout
}

// maxPlaceholders bounds the placeholders that are kept of a layout.
const maxPlaceholders = 256

// layout returns the layout in a part or, if hasMaster is false, the master. Each is read only once.
func (r *slideReader) layout(part string, hasMaster bool) *slideLayout {
	key := fmt.Sprint(hasMaster, part) // a part that is used as both must not chain layouts
	if l, ok := r.layouts[key]; ok || part == "" {
		return l
	}
	l := &slideLayout{byIndex: map[string]*shapeLook{}, byType: map[string]*shapeLook{}}
	name := "sldMaster"
	if hasMaster {
		l.master = r.layout(r.firstLinked(r.links(part), "slideMaster"), false)
		name = "sldLayout"
	}
	root := r.optional(part, name)
	body := shapeLook{bullets: bulletsOf(root.child("txStyles", "bodyStyle"))}
	for _, shape := range root.all("sp") {
		placeholder := shape.first("ph")
		if placeholder == nil || len(l.byIndex)+len(l.byType) > maxPlaceholders {
			continue
		}
		kind := placeholderType(placeholder)
		look := lookOf(shape).over(l.master.ofType(kind))
		if kind == "body" {
			look = look.over(body)
		}
		l.byIndex[placeholder.attr("idx")] = &look
		l.byType[kind] = cmp.Or(l.byType[kind], &look) // the first of its type wins
	}
	if !hasMaster {
		l.byType["body"] = cmp.Or(l.byType["body"], &body)
	}
	r.layouts[key] = l
	return l
}

// placeholderType returns the type of the master's placeholder from which one inherits.
func placeholderType(placeholder *element) string {
	switch kind := placeholder.attr("type"); kind {
	case "title", "ctrTitle":
		return "title"
	case "dt", "ftr", "hdr", "sldNum":
		return kind
	}
	return "body"
}

// inherited returns what a placeholder of a slide inherits. Both may be nil.
func (l *slideLayout) inherited(placeholder *element) shapeLook {
	if l == nil || placeholder == nil {
		return shapeLook{}
	}
	if look := l.byIndex[placeholder.attr("idx")]; look != nil && placeholder.attr("idx") != "" {
		return *look
	}
	return l.ofType(placeholderType(placeholder))
}

func (l *slideLayout) ofType(kind string) shapeLook {
	switch {
	case l == nil:
		return shapeLook{}
	case l.byType[kind] != nil:
		return *l.byType[kind]
	}
	return l.master.ofType(kind)
}
