package files

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"maps"
	"slices"
	"strings"
)

// This file makes one document of a message whose text is in its parts. The parts' ids are unique only within their
// message: Slack numbers each message's attachments from 1.

var (
	// bodyNames are the members that may have a message's own text in an object, as in Teams and Matrix.
	bodyNames = []string{"body", "content", "text"}
	// partNames are the members that have a message's further parts.
	partNames = []string{"parts", "blocks", "attachments", "attachment", "embeds", "cards", "files"}
	// partTextNames are the members of a part that have a text even if it is short, in the order of reading.
	partTextNames = slices.Concat([]string{"pretext", "title", "subject"}, textNames, summaryNames,
		[]string{"value", "fallback"})
)

// isMessage reports whether a record is a message, and not a chat or a user's data with documents inside.
func (rec *record) isMessage() bool {
	f := rec.fields
	hasSender := rec.speakerField == "role" || slices.Contains(senderNames, normalizeName(rec.speakerField))
	hasEmptyText := f.find(bodyNames, func(v value) bool { return v.empty }) != ""
	return hasSender || hasEmptyText || rec.speakerField != "" && f.hasTime() || f["type"].text == "message"
}

func (f fields) hasTime() bool { return f.find(timeNames, func(value) bool { return true }) != "" }

// withTextOfParts gives a record without a text that of its parts, and returns it followed by the documents inside it,
// such as replies. It returns nil, and changes nothing, if the record has no parts with a text.
func (in *input) withTextOfParts(rec, around record, depth int) []record {
	f := rec.fields
	var names []string
	switch {
	case rec.isMessage():
		names = slices.Concat(bodyNames, partNames)
	case (rec.id != "" || f.hasTime()) && len(f.prose(sentenceWords)) == 0:
		names = []string{"attachments"} // this may be a ticket, whose "files" may be documents
	default:
		return nil
	}
	var texts []string
	parts := fields{} // they stay metadata, as they do in a message that has a text
	bodyName := f.find(bodyNames, func(v value) bool { return v.json.Kind() == '{' })
	body, _ := jsonFields(f[bodyName].json) // the record has been parsed, so this fails only if there is no body
	if name := body.find(in.textNames(textNames), hasText); name != "" {
		texts = append(texts, body.formatted(body[name].textWith(&in.Remarks), in.Remarks))
		delete(body, name)
		delete(f, bodyName)
		parts = body
	}
	names = slices.DeleteFunc(names, func(name string) bool { return f[name].json == nil || f[name].empty })
	for _, name := range names {
		texts = append(texts, in.textsOfPart(f[name])...)
	}
	if len(texts) == 0 {
		return nil
	}
	for _, name := range names {
		parts.keep(name, f[name])
		delete(f, name)
	}
	inner := in.insideMessage(rec, around, depth)
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		if v := parts[name]; v.json == nil || fitsMetadata(v.json, guessedMetadataBytes/2) {
			f.keep(name, v)
		} else {
			in.LeaveOut("fields that are too large for metadata, except for their texts", 1)
		}
	}
	if len(in.Text) > 0 {
		rec.speaker = "" // nothing is added to a text that the user has named
	}
	rec.text = strings.Join(texts, "\n\n")
	rec.hasTextOfParts = true
	rec.optional = true // the body may have only a picture
	return append([]record{rec}, inner...)
}

// insideMessage returns the documents inside a message, and removes them from its fields.
func (in *input) insideMessage(rec, around record, depth int) []record {
	if depth >= maxNesting {
		return nil
	}
	around.partOf = cmp.Or(rec.id, around.partOf)
	around.speaker = rec.speaker
	inner := in.inside(rec.fields, around, depth)
	if len(inner) == 0 {
		return nil
	}
	rec.enclosing = true // it keeps the fields that it doesn't pass on, so they aren't counted as left out
	h := in.inheritanceOf(&rec, func(value) bool { return true })
	for i := range inner {
		inner[i].inherit(h)
	}
	return inner
}

// textNames returns the fields that the user has named for the text, in normal form, or else the usual ones.
func (o *Options) textNames(usual []string) (names []string) {
	if len(o.Text) == 0 {
		return usual
	}
	for _, name := range o.Text {
		names = append(names, normalizeName(name))
	}
	return names
}

// textsOfPart returns the texts in a part, or in a list of parts, at any depth.
func (in *input) textsOfPart(v value) (texts []string) {
	var list []jsontext.Value
	if json.Unmarshal(v.json, &list) == nil {
		for _, element := range list {
			texts = append(texts, in.textsOfPart(jsonValue(element))...)
		}
		return texts
	}
	if len(in.Text) == 0 && v.json == nil && isProse(v.text, proseWords) {
		return []string{v.text}
	}
	part, _ := jsonFields(v.json) // only an object has fields
	known := in.textNames(partTextNames)
	rank := func(name string) int {
		if at := slices.Index(known, normalizeName(name)); at >= 0 {
			return at
		}
		return len(known)
	}
	names := slices.Sorted(maps.Keys(part))
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	for _, name := range names {
		switch member := part[name]; {
		case name == "fallback" && len(texts) > 0: // Slack's summary of the other members
		case rank(name) < len(known) && member.json == nil && hasText(member):
			texts = append(texts, part.formatted(member.text, in.Remarks))
		default:
			texts = append(texts, in.textsOfPart(member)...)
		}
	}
	return texts
}
