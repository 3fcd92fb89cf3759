package files

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"iter"
	"regexp"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

// This file finds the text in a field that is a list or an object, such as the parts of a message.

// plain returns the text of a field: a string, or a list of paragraphs, pages or parts.
func (v value) plain() string { return v.textWith(nil) }

// textWith is plain with the parts that have no member for a text, such as the call of a tool, if r isn't nil. r then
// counts what is left out.
func (v value) textWith(r *report.Remarks) string {
	if v.text != "" || len(v.json) == 0 {
		return v.text
	}
	if v.json.Kind() == '{' {
		return partText(v.json, r)
	}
	var parts []jsontext.Value
	if json.Unmarshal(v.json, &parts) != nil {
		return ""
	}
	between := "\n\n"
	var kind jsontext.Kind
	texts := make([]string, 0, len(parts))
	for _, part := range parts {
		text := jsonValue(part).textWith(r)
		if text == "" {
			continue
		}
		if kind != 0 && kind != part.Kind() {
			between = "" // chats write "see ", {"type": "link", "text": "…"}, "."
		}
		kind = part.Kind()
		texts = append(texts, text)
	}
	return strings.Join(texts, between)
}

var (
	// partLabel matches the names of the members that only label a part. Further inside, only a type is a label, because
	// the arguments of a call may have any name.
	partLabel = regexp.MustCompile(`(^|_)(type|id|role|language)$`)
	// picture matches the address of a picture or a file that a message has in the place of words.
	picture = regexp.MustCompile(`^(data:|[\w-]+://)\S*$`)
)

// partText is textWith for an object.
func partText(raw jsontext.Value, r *report.Remarks) string {
	var object map[string]jsontext.Value
	if json.Unmarshal(raw, &object) != nil {
		return ""
	}
	text := ""
	known := "" // the member with the text
	for _, name := range []string{"text", "parts", "value", "$oid", "rendered"} {
		if part, ok := object[name]; ok {
			known = name
			text = jsonValue(part).textWith(r)
			break
		}
	}
	var remarks report.Remarks
	if r != nil {
		remarks = *r
	}
	if known == "rendered" { // of WordPress
		text = fromHTML(text, remarks)
	} else if text != "" && len(object) > 1 {
		labels := fields{}
		for name, member := range object {
			if name != known && len(member) <= shortText {
				labels[name] = jsonValue(member)
			}
		}
		text = labels.formatted(text, remarks)
	}
	if r == nil {
		return text
	}
	if known != "" {
		delete(object, known)
		raw, _ = json.Marshal(object, json.Deterministic(true)) // can't fail: the members have just been parsed
	}
	var words []string
	for s := range scalarsIn(raw) {
		switch {
		case partLabel.MatchString(s.name) && (s.depth == 1 || strings.HasSuffix(s.name, "type")), s.text == "":
		case picture.MatchString(s.text) || machineText.MatchString(s.text):
			r.LeaveOut("pictures, links and signatures in messages", 1)
		case !s.isString, known != "" && !isProse(s.text, proseWords):
			r.LeaveOut("attributes of parts of messages", 1)
		default:
			words = append(words, s.text)
		}
	}
	if len(words) == 0 {
		return text
	}
	return strings.TrimLeft(text+"\n"+strings.Join(words, "\n"), "\n")
}

// scalar is a string, a number or a boolean inside a JSON value.
type scalar struct {
	name, text string // the name is that of its member, or "" in a list
	depth      int
	isString   bool
}

// scalarsIn yields the scalars of a JSON value at any depth.
func scalarsIn(raw jsontext.Value) iter.Seq[scalar] {
	return func(yield func(scalar) bool) {
		name := ""
		for dec := jsontext.NewDecoder(bytes.NewBuffer(raw)); ; {
			token, err := dec.ReadToken()
			if err != nil {
				return
			}
			if inside, tokens := dec.StackIndex(dec.StackDepth()); inside == '{' && tokens%2 == 1 {
				name = token.String()
				continue
			}
			kind := token.Kind()
			isScalar := kind == '"' || kind == '0' || kind == 't' || kind == 'f'
			if isScalar && !yield(scalar{name, token.String(), dec.StackDepth(), kind == '"'}) {
				return
			}
			name = ""
		}
	}
}

// sentences returns the strings in a value that have at least proseWords words. If there are any, it also returns the
// shorter ones of its lists, so that a list is taken whole.
func (v value) sentences() (found []string) {
	if isProse(v.text, proseWords) {
		return []string{cmp.Or(v.shown, v.text)}
	}
	if v.text != "" {
		return nil
	}
	hasProse := false
	for s := range scalarsIn(v.json) {
		isSentence := s.isString && isProse(s.text, proseWords)
		hasProse = hasProse || isSentence
		if isSentence || s.isString && s.name == "" && s.text != "" && !machineText.MatchString(s.text) {
			found = append(found, s.text)
		}
	}
	if !hasProse {
		return nil
	}
	return found
}
