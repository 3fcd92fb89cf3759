package importer

import (
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// record is a document as its file describes it: in fields, or as a text.
type record struct {
	line   int // where it begins, if the file has a record per line
	fields fields
	// doc is set if it has the form of the HTTP API.
	doc *wire.DocumentInput
	// isText marks a file that is one text. Its id and title are given here, and are not searched for among the fields.
	isText          bool
	id, title, text string
	hasID           bool // the id is known, even if it is ""
	// partOf is the id of the enclosing record, such as the chat of a message. title is then that record's title.
	partOf string
	// optional makes a record without a text a silent skip instead of an error.
	optional bool
	err      error
}

// fields holds a record's values by name.
type fields map[string]value

// value is one field.
type value struct {
	text string         // as it was written, for ids, titles and texts; "" for lists and objects
	json jsontext.Value // the typed value for the metadata; if nil, text is used
}

func textValue(text string) value { return value{text: norm.NFC.String(text)} }

// The common field names, in the form that normalizeName returns and in order of preference. A field in summaryNames
// becomes the text only if the record has no field in textNames.
var (
	idNames    = []string{"id", "uuid", "guid", "docid", "documentid", "messageid", "conversationid", "key"}
	titleNames = []string{"title", "name", "subject", "headline", "heading", "titel", "titre", "título", "titulo",
		"titolo", "betreff", "überschrift", "question", "frage"}
	textNames = []string{"content", "text", "pagecontent", "body", "document", "contents", "markdown", "fulltext",
		"chunk", "textchunk", "passage", "snippet", "message", "transcript", "article", "paragraph", "review", "post",
		"inhalt", "texte", "contenu", "texto", "contenido", "testo"}
	summaryNames = []string{"description", "summary", "abstract", "answer", "note", "notes", "comment", "beschreibung",
		"descripción", "descripcion"}
)

// normalizeName lowercases a field name and removes separators, so that "page_content" equals "Page Content".
func normalizeName(name string) string {
	return strings.Map(func(r rune) rune {
		if r == '_' || r == '-' || r == ' ' || r == '.' {
			return -1
		}
		return unicode.ToLower(r)
	}, name)
}

// find returns the name of the first field that has one of the names, and for which ok returns true.
func (f fields) find(names []string, ok func(value) bool) string {
	best, at := "", len(names)
	for name, v := range f {
		i := slices.Index(names[:min(at+1, len(names))], normalizeName(name))
		if i >= 0 && (i < at || name < best) && ok(v) {
			best, at = name, i
		}
	}
	return best
}

// named returns the name of the field that the user means, which may be spelled differently.
func (f fields) named(name, flag string) (string, error) {
	if _, ok := f[name]; ok {
		return name, nil
	}
	if found := f.find([]string{normalizeName(name)}, func(value) bool { return true }); found != "" {
		return found, nil
	}
	return "", fmt.Errorf("there is no field %q for %s; the fields are %s", name, flag, f.names())
}

// maxNames is how many fields an error names.
const maxNames = 12

func (f fields) names() string {
	names := slices.Sorted(maps.Keys(f))
	if len(names) > maxNames {
		names = append(names[:maxNames], "…")
	}
	return strings.Join(names, ", ")
}

func hasText(v value) bool { return strings.TrimSpace(v.plain()) != "" }

func isScalar(v value) bool { return v.text != "" }

// isID accepts a text, a number, and an object such as MongoDB's {"$oid": "…"}, but no list.
func isID(v value) bool {
	return v.text != "" || len(v.json) > 0 && v.json.Kind() == '{' && v.plain() != ""
}

// plain returns the text of a field: a string, or a list of paragraphs, pages or parts.
func (v value) plain() string {
	if v.text != "" || len(v.json) == 0 {
		return v.text
	}
	switch v.json.Kind() {
	case '[':
		var parts []jsontext.Value
		if json.Unmarshal(v.json, &parts) != nil {
			return ""
		}
		between := "\n\n"
		var kind jsontext.Kind
		texts := make([]string, 0, len(parts))
		for _, part := range parts {
			text := jsonValue(part).plain()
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
	case '{':
		var object map[string]jsontext.Value
		if json.Unmarshal(v.json, &object) != nil {
			return ""
		}
		for _, name := range []string{"text", "parts", "value", "$oid"} {
			if part, ok := object[name]; ok {
				return jsonValue(part).plain()
			}
		}
		if page, ok := object["rendered"]; ok { // of WordPress
			text, _, _, _ := fromHTML(jsonValue(page).text)
			return text
		}
	}
	return ""
}

// nameOf returns the name of the field that the user named, or else of the first one with a usual name.
func (f fields) nameOf(wanted, flag string, usual []string, ok func(value) bool) (string, error) {
	if wanted != "" {
		return f.named(wanted, flag)
	}
	return f.find(usual, ok), nil
}

// textNamesOf returns the names of the fields with the text.
func (in *input) textNamesOf(f fields) (names []string, err error) {
	for _, wanted := range in.Text {
		name, err := f.named(wanted, "--text")
		if err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	if len(names) == 0 {
		names = []string{cmp.Or(f.find(textNames, hasText), f.find(summaryNames, hasText))}
	}
	return names, nil
}

// document converts a record to a document. number is the record's position in its file.
func (in *input) document(rec record, number int) (doc wire.DocumentInput, err error) {
	switch {
	case rec.err != nil:
		return doc, rec.err
	case rec.doc != nil:
		doc = *rec.doc
		doc.ID, err = in.id(doc.ID, number)
		return doc, err
	case rec.isText:
		in.replace(rec.fields, in.ID, &rec.id)
		in.replace(rec.fields, cmp.Or(in.Title, "title"), &rec.title)
	default:
		err = in.choose(&rec)
	}
	if err != nil {
		return doc, err
	}
	switch empty := strings.TrimSpace(rec.text) == ""; {
	case empty && rec.optional:
		return doc, ErrSkip
	case empty && rec.title == "":
		return doc, fmt.Errorf("it has no text; name the field that has it with --text (there are %s)",
			cmp.Or(rec.fields.names(), "no others"))
	}
	if doc.ID, err = in.id(rec.id, number); err != nil {
		return doc, err
	}
	doc.Title = cutTitle(rec.title)
	if err := errors.Join(in.checkText(rec.text), in.checkText(doc.Title)); err != nil {
		return doc, err
	}
	if rec.partOf != "" {
		rec.fields["part_of"] = value{text: rec.partOf}
	}
	return doc, in.fill(&doc, rec.fields, rec.text)
}

// replace moves the value of the named field into *by, if the field exists and is a scalar.
func (in *input) replace(f fields, name string, by *string) {
	if name == "" {
		return
	}
	if found, err := f.named(name, ""); err == nil && isScalar(f[found]) {
		*by = f[found].text
		delete(f, found)
	}
}

// choose finds the id, the title and the text among the fields, and takes them out.
func (in *input) choose(rec *record) error {
	f := rec.fields
	usual := idNames
	if rec.hasID {
		usual = nil
	}
	id, idErr := f.nameOf(in.ID, "--id", usual, isID)
	title, titleErr := f.nameOf(in.Title, "--title", titleNames, hasText)
	texts, textErr := in.textNamesOf(f)
	if err := cmp.Or(idErr, titleErr, textErr); err != nil {
		return err
	}
	rec.id = cmp.Or(strings.TrimSpace(f[id].plain()), rec.id)
	rec.title = cmp.Or(strings.TrimSpace(f[title].plain()), rec.title)
	var parts []string
	for _, name := range texts {
		if text := f[name].plain(); strings.TrimSpace(text) != "" {
			parts = append(parts, text)
		}
	}
	rec.text = strings.Join(parts, "\n\n")
	for _, name := range append(texts, id, title) {
		delete(f, name)
	}
	for name, v := range f { // some exports repeat the text in a second field
		if v.text != "" && v.text == rec.text {
			delete(f, name)
		}
	}
	return nil
}

// cutTitle makes a title one line that is not too long.
func cutTitle(title string) string {
	title = strings.Join(strings.Fields(title), " ")
	if len(title) > snippet.MaxTitleBytes {
		title = title[:cutPoint(title, snippet.MaxTitleBytes)]
	}
	return title
}

// fill sets the snippets and the metadata. A text with a vector stays in one piece.
func (in *input) fill(doc *wire.DocumentInput, f fields, text string) error {
	vector, owner := f.vector(in.DropVectors), f["owner"]
	if vector != nil && len(text) <= snippet.MaxContentBytes && strings.TrimSpace(text) != "" {
		doc.Snippets = []wire.SnippetInput{{Content: text, Vector: vector}}
	} else {
		doc.Content = Split(text, in.Target)
	}
	if owner.json != nil && owner.json.Kind() == '{' &&
		json.Unmarshal(owner.json, &doc.Owner, json.RejectUnknownMembers(true)) == nil {
		delete(f, "owner")
	}
	metadata := make(map[string]any, len(f))
	for name, v := range f {
		switch {
		case v.json != nil:
			metadata[name] = v.json
		case v.text != "":
			metadata[name] = v.text
		}
	}
	if len(metadata) == 0 {
		return nil
	}
	raw, err := json.Marshal(metadata, json.Deterministic(true))
	doc.Metadata = raw
	return err
}

// vector removes the record's vector from the fields and returns it. If there are several vectors, it returns nil and
// leaves them, because it can't tell which belongs to the text. With drop, it removes all vectors and returns nil.
func (f fields) vector(drop bool) (vector wire.Floats) {
	var found []string
	for name, v := range f {
		s := normalizeName(name)
		if !strings.Contains(s, "vector") && !strings.Contains(s, "embedding") && s != "values" || len(v.json) < 2 {
			continue
		}
		all := map[string]jsontext.Value{"": v.json}
		if v.json.Kind() == '{' { // named vectors
			clear(all)
			if json.Unmarshal(v.json, &all) != nil || all["indices"] != nil { // a sparse one
				continue
			}
		}
		for _, one := range all {
			var floats wire.Floats
			if one.Kind() == '[' && json.Unmarshal(one, &floats) == nil && len(floats) > 1 {
				found, vector = append(found, name), floats
			}
		}
	}
	if !drop && len(found) != 1 {
		return nil
	}
	for _, name := range found {
		delete(f, name)
	}
	if drop {
		return nil
	}
	return vector
}

// id returns the id of a document, or one made of its path and its place in the file. number is 0 for a file that
// is one document.
func (in *input) id(id string, number int) (string, error) {
	switch {
	case id != "":
	case in.path == "" && in.Prefix == "":
		return "", errors.New(`the document has no "id"; without one a retry would make a second document. ` +
			"Name the field that has it with --id, or let them be numbered with --prefix NAME")
	case in.path == "":
		id = strconv.Itoa(max(number, 1))
	case number == 0:
		id = in.path
	default:
		id = in.path + ":" + strconv.Itoa(number)
	}
	return in.Prefix + id, nil
}

// record converts a record to an item and yields it. It returns false if the consumer has stopped.
func (f *files) record(in *input, rec record) bool {
	in.count++
	f.number++
	if f.single {
		f.number = max(f.number, rec.line)
	}
	item := Item{Number: f.number, From: in.from}
	item.Doc, item.Err = in.document(rec, in.count)
	if item.Err == nil && rec.doc == nil {
		item.Err = f.seen.add(item.Doc.ID, item.Number)
	}
	if item.Err != nil && !errors.Is(item.Err, ErrSkip) && rec.line > 0 && !f.single {
		item.Err = fmt.Errorf("line %d: %w", rec.line, item.Err)
	}
	if item.Err != nil && item.Doc.ID == "" && !f.single {
		item.Doc.ID = path.Join(f.Prefix, in.path)
	}
	f.stopped = !f.yield(item)
	return !f.stopped
}

// seenIDs detects duplicate ids, where the second document would silently replace the first. It maps the hash of an id
// to the number of its first document.
type seenIDs map[uint64]int

// maxSeenIDs bounds the memory: only the first so many ids are remembered.
const maxSeenIDs = 2 << 20

var seed = maphash.MakeSeed()

func (r seenIDs) add(id string, number int) error {
	key := maphash.String(seed, id)
	if first, ok := r[key]; ok {
		return fmt.Errorf("document %d has this id, too; name a field with different values with --id", first)
	}
	if len(r) < maxSeenIDs {
		r[key] = number
	}
	return nil
}
