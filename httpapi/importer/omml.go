package importer

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// This file writes the equations of Word and PowerPoint (Office Math Markup Language, ECMA-376 part 1, 22.1) in one
// line: x=(-b±sqrt(b^2-4ac))/(2a).

// maxEquationDepth is how deeply the parts of an equation are nested. Each level copies the text inside it, so only
// the characters of deeper ones are kept.
const maxEquationDepth = 32

// equationWriter writes the parts of an equation at one depth.
type equationWriter struct {
	*officeWriter
	depth int
}

func (w *officeWriter) equation(e *element) string { return oneLine(equationWriter{w, 0}.row(e)) }

// mathPart is a part of an equation. Its text may depend on its neighbours, which it must not run into.
type mathPart struct {
	text   string
	beside func(before, after string) string // nil if it doesn't
	// row replaces the other fields in an element that only encloses parts, such as a box. They have the element's
	// neighbours as their own.
	row []mathPart
}

func appendMathPart(parts []mathPart, part mathPart) []mathPart {
	if part.text == "" {
		return append(parts, part.row...)
	}
	return append(parts, part)
}

// row returns the parts of an element, one after the other.
func (w equationWriter) row(e *element) string { return joinMathParts(w.parts(e)) }

func (w equationWriter) parts(e *element) (parts []mathPart) {
	if e == nil {
		return nil
	}
	w.depth++
	for _, child := range e.children {
		parts = appendMathPart(parts, w.part(child))
	}
	return parts
}

func joinMathParts(parts []mathPart) string {
	var out strings.Builder
	for i, part := range parts {
		if after := ""; part.beside != nil {
			if i+1 < len(parts) {
				after = parts[i+1].text
			}
			part.text = part.beside(out.String(), after)
		}
		out.WriteString(part.text)
	}
	return out.String()
}

func dependentPart(beside func(before, after string) string) mathPart {
	return mathPart{text: beside("", ""), beside: beside}
}

// wordPart returns a part that begins with a name, and is set off by spaces from operands beside it.
func wordPart(text string) mathPart {
	return dependentPart(func(before, after string) string {
		out := text
		if r, _ := utf8.DecodeLastRuneInString(before); isAlphanumeric(r) {
			out = " " + out
		}
		if joinsOperand(after) && !strings.HasSuffix(text, ")") {
			out += " "
		}
		return out
	})
}

func (w equationWriter) part(e *element) mathPart {
	if w.depth > maxEquationDepth {
		var texts []string
		for _, t := range e.all("t") {
			texts = append(texts, t.content())
		}
		return mathPart{text: " " + strings.Join(texts, " ") + " "}
	}
	argument := func(name string) string { return strings.TrimSpace(w.row(e.child(name))) }
	properties := e.child(e.name + "Pr")
	switch e.name {
	case "r":
		return mathPart{text: w.run(e)}
	case "del":
		w.in.leaveOut(deletions, 1)
	case "moveFrom":
	case "f":
		numerator, denominator := argument("num"), argument("den")
		if properties.child("type").attr("val") == "noBar" { // a binomial coefficient
			return mathPart{text: numerator + "; " + denominator}
		}
		return dependentPart(func(before, after string) string { return fraction(before, numerator, denominator, after) })
	case "sSub", "sSup", "sSubSup":
		return scriptedPart(argument("e"), argument("sub"), argument("sup"))
	case "limLow":
		return scriptedPart(argument("e"), argument("lim"), "")
	case "limUpp":
		return scriptedPart(argument("e"), "", argument("lim"))
	case "sPre":
		base := argument("e")
		return mathPart{text: " " + scripts(argument("sub"), argument("sup"), base) + base}
	case "rad":
		if degree := argument("deg"); degree != "" && !properties.child("degHide").on() {
			return wordPart("root(" + degree + ", " + argument("e") + ")")
		}
		return wordPart("sqrt(" + argument("e") + ")")
	case "nary":
		return wordPart(mathCharacter(properties, "chr", "∫") + scripts(argument("sub"), argument("sup"), "") + " " + argument("e"))
	case "func":
		name, of := argument("fName"), argument("e")
		if !isParenthesized(of) {
			of = "(" + of + ")"
		}
		if strings.ContainsAny(name, "_^") {
			name += " "
		}
		return wordPart(name + of)
	case "d":
		return mathPart{text: mathCharacter(properties, "begChr", "(") + w.joined(e, mathCharacter(properties, "sepChr", "|")) +
			mathCharacter(properties, "endChr", ")")}
	case "eqArr":
		return mathPart{text: strings.ReplaceAll(w.joined(e, "; "), "&", "")} // & aligns the lines
	case "m":
		var rows []string
		for _, row := range e.all("mr") {
			rows = append(rows, w.joined(row, ", "))
		}
		return mathPart{text: "[" + strings.Join(rows, "; ") + "]"}
	case "acc":
		return mathPart{text: grouped(argument("e")) + mathCharacter(properties, "chr", "\u0302")}
	case "bar":
		if properties.child("pos").attr("val") == "top" {
			return mathPart{text: grouped(argument("e")) + "\u0305"}
		}
		return mathPart{text: grouped(argument("e")) + "\u0332"}
	case "borderBox":
		if slices.ContainsFunc([]string{"strikeH", "strikeBLTR", "strikeTLBR"}, func(line string) bool { return properties.child(line).on() }) {
			return mathPart{text: struckOut(oneLine(argument("e")))}
		}
		return mathPart{row: w.parts(e.child("e"))}
	case "phant":
		if show := properties.child("show"); show == nil || show.on() {
			return mathPart{row: w.parts(e.child("e"))}
		}
	default:
		if !strings.HasSuffix(e.name, "Pr") {
			return mathPart{row: w.parts(e)}
		}
	}
	return mathPart{}
}

func (w equationWriter) run(e *element) string {
	var style runStyle
	var out strings.Builder
	for _, child := range e.children {
		switch child.name {
		case "rPr": // there are two: that of the equation and that of the document
			style = runStyleOf(child).over(style)
		case "t":
			out.WriteString(strings.Map(plainMathLetter, inFonts(style.font, style.symbolFont, child.content())))
		case "sym":
			out.WriteString(w.symbol(child))
		case "del":
			w.in.leaveOut(deletions, 1)
		case "ins":
			out.WriteString(w.run(child))
		}
	}
	switch {
	case style.hidden == on:
		w.in.leaveOut(hiddenText, 1)
		return ""
	case style.strike == on:
		return struckOut(out.String())
	}
	return out.String()
}

// plainMathLetter replaces the italic letters in which PowerPoint stores variables, and drops invisible operators.
func plainMathLetter(r rune) rune {
	switch {
	case r >= 0x1d400 && r <= 0x1d7ff, r == 'ℎ':
		r, _ = utf8.DecodeRuneInString(norm.NFKC.String(string(r)))
	case unicode.Is(unicode.Cf, r):
		return -1
	}
	return r
}

// joined returns the arguments of an element with a separator between them.
func (w equationWriter) joined(e *element, separator string) string {
	var texts []string
	for _, argument := range e.all("e") {
		texts = append(texts, strings.TrimSpace(w.row(argument)))
	}
	return strings.Join(texts, separator)
}

// mathCharacter returns a property that is one character or none.
func mathCharacter(properties *element, name, usual string) string {
	property := properties.child(name)
	if property == nil {
		return usual
	}
	_, size := utf8.DecodeRuneInString(property.attr("val"))
	return property.attr("val")[:size]
}

func scripts(index, exponent, after string) string {
	if exponent == "" {
		return script("_", index, after)
	}
	return script("_", index, "") + script("^", exponent, after)
}

func scriptedPart(base, index, exponent string) mathPart {
	base = grouped(base)
	if exponent != "" && strings.Trim(exponent, "′″'") == "" {
		return mathPart{text: base + script("_", index, "") + exponent}
	}
	return dependentPart(func(_, after string) string { return base + scripts(index, exponent, after) })
}
