package office

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

// This file writes the equations of Word and PowerPoint (Office Math Markup Language, ECMA-376 part 1, 22.1) in one
// line: x=(-b±sqrt(b^2-4ac))/(2a).

// equationWriter writes the parts of an equation at one depth.
type equationWriter struct {
	*officeWriter
	depth int
}

func (w *officeWriter) equation(e *element) string {
	return markup.OneLine(equationWriter{w, 0}.row(e))
}

// row returns the parts of an element, one after the other.
func (w equationWriter) row(e *element) string { return markup.JoinMathParts(w.parts(e)) }

func (w equationWriter) parts(e *element) (parts []markup.MathPart) {
	if e == nil {
		return nil
	}
	w.depth++
	for _, child := range e.children {
		parts = markup.AppendMathPart(parts, w.part(child))
	}
	return parts
}

func (w equationWriter) part(e *element) markup.MathPart {
	if w.depth > markup.MaxEquationDepth {
		var texts []string
		for _, t := range e.all("t") {
			texts = append(texts, t.content())
		}
		return markup.MathPart{Text: " " + strings.Join(texts, " ") + " "}
	}
	argument := func(name string) string { return strings.TrimSpace(w.row(e.child(name))) }
	properties := e.child(e.name + "Pr")
	switch e.name {
	case "r":
		return markup.MathPart{Text: w.run(e)}
	case "del":
		w.remarks.LeaveOut(deletions, 1)
	case "moveFrom": // the text is also at the place that it was moved to
	case "f":
		numerator := argument("num")
		denominator := argument("den")
		if properties.child("type").attr("val") == "noBar" { // a binomial coefficient
			return markup.MathPart{Text: numerator + "; " + denominator}
		}
		return markup.DependentPart(func(before, after string) string {
			return markup.Fraction(before, numerator, denominator, after)
		})
	case "sSub", "sSup", "sSubSup":
		return markup.ScriptedPart(argument("e"), argument("sub"), argument("sup"))
	case "limLow":
		return markup.ScriptedPart(argument("e"), argument("lim"), "")
	case "limUpp":
		return markup.ScriptedPart(argument("e"), "", argument("lim"))
	case "sPre": // scripts before their base
		base := argument("e")
		return markup.MathPart{Text: " " + markup.Scripts(argument("sub"), argument("sup"), base) + base}
	case "rad":
		if degree := argument("deg"); degree != "" && !properties.child("degHide").on() {
			return markup.WordPart("root(" + degree + ", " + argument("e") + ")")
		}
		return markup.WordPart("sqrt(" + argument("e") + ")")
	case "nary": // a sum, product or integral
		operator := mathCharacter(properties, "chr", "∫")
		limits := markup.Scripts(argument("sub"), argument("sup"), "")
		return markup.WordPart(operator + limits + " " + argument("e"))
	case "func":
		name := argument("fName")
		operand := argument("e")
		if !markup.IsParenthesized(operand) {
			operand = "(" + operand + ")"
		}
		if strings.ContainsAny(name, "_^") { // in log_2(x), the operand would look like a part of the index
			name += " "
		}
		return markup.WordPart(name + operand)
	case "d": // delimiters
		inside := w.joined(e, mathCharacter(properties, "sepChr", "|"))
		opening := mathCharacter(properties, "begChr", "(")
		closing := mathCharacter(properties, "endChr", ")")
		return markup.MathPart{Text: opening + inside + closing}
	case "eqArr": // an array of equations
		return markup.MathPart{Text: strings.ReplaceAll(w.joined(e, "; "), "&", "")} // & aligns the lines
	case "m": // a matrix
		var rows []string
		for _, row := range e.all("mr") {
			rows = append(rows, w.joined(row, ", "))
		}
		return markup.MathPart{Text: "[" + strings.Join(rows, "; ") + "]"}
	case "acc": // an accent, by default a combining circumflex
		return markup.MathPart{Text: markup.Grouped(argument("e")) + mathCharacter(properties, "chr", "\u0302")}
	case "bar": // a combining line above or below
		if properties.child("pos").attr("val") == "top" {
			return markup.MathPart{Text: markup.Grouped(argument("e")) + "\u0305"}
		}
		return markup.MathPart{Text: markup.Grouped(argument("e")) + "\u0332"}
	case "borderBox":
		isDrawn := func(line string) bool { return properties.child(line).on() }
		if slices.ContainsFunc([]string{"strikeH", "strikeBLTR", "strikeTLBR"}, isDrawn) {
			return markup.MathPart{Text: markup.StruckOut(markup.OneLine(argument("e")))}
		}
		return markup.MathPart{Row: w.parts(e.child("e"))}
	case "phant": // a phantom takes up space, and may be invisible
		if show := properties.child("show"); show == nil || show.on() {
			return markup.MathPart{Row: w.parts(e.child("e"))}
		}
	default:
		if !strings.HasSuffix(e.name, "Pr") { // properties have no text
			return markup.MathPart{Row: w.parts(e)}
		}
	}
	return markup.MathPart{}
}

func (w equationWriter) run(e *element) string {
	var style runStyle
	var out strings.Builder
	for _, child := range e.children {
		switch child.name {
		case "rPr": // there are two: that of the equation and that of the document
			style = runStyleOf(child).over(style)
		case "t":
			text := markup.InFonts(style.font, style.symbolFont, child.content())
			out.WriteString(strings.Map(markup.PlainMathLetter, text))
		case "sym":
			out.WriteString(w.symbol(child))
		case "del":
			w.remarks.LeaveOut(deletions, 1)
		case "ins":
			out.WriteString(w.run(child))
		}
	}
	switch {
	case style.hidden == on:
		w.remarks.LeaveOut(report.HiddenText, 1)
		return ""
	case style.strike == on:
		return markup.StruckOut(out.String())
	}
	return out.String()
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
