package files

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/postgres"
)

const (
	// lineBytes is how much input is examined to decide whether a file has one document per line.
	lineBytes = 1 << 20
	// maxColumns bounds each list of a columnar export (all ids, all texts and so on), in bytes.
	maxColumns = 1 << 30
	// maxNesting is how deeply documents may be nested in enclosing objects.
	maxNesting = 12
)

// beginsJSON reports whether a text begins like a JSON object or array, judging by its first three tokens.
func beginsJSON(head []byte) bool {
	dec := jsontext.NewDecoder(bytes.NewReader(head), jsontext.AllowDuplicateNames(true))
	kind := dec.PeekKind()
	if kind != '{' && kind != '[' {
		return false
	}
	for at := range 3 {
		token, err := dec.ReadToken()
		if err != nil {
			return errors.Is(err, io.ErrUnexpectedEOF)
		}
		if kind == '[' && at == 1 && token.Kind() == '0' {
			return false // a text that begins with "[1]"
		}
	}
	return true
}

// readJSON reads NDJSON, concatenated objects, an array, or an export with documents nested inside it.
func readJSON(in *input, yield func(record) bool) error {
	r, err := in.lines(lineBytes)
	if err != nil {
		return err
	}
	head, err := r.Peek(lineBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	firstLine, _, _ := bytes.Cut(head, []byte("\n"))
	if perLine(head, extension(in.path)) || beginsExport(head) || postgres.IsEscapedJSON(firstLine) {
		escaped := postgres.IsEscapedJSON(head)
		if escaped {
			in.Note("the backslashes that PostgreSQL's COPY has added are removed")
		}
		in.mayBeEscaped = !escaped && postgres.MayBeEscapedJSON(head)
		return readLines(in, r, escaped, yield)
	}
	return readValues(in, r, limit.MaxValue, yield)
}

// beginsExport reports whether a line begins like one of an export: an object with an id and then a list of snippets.
func beginsExport(head []byte) bool {
	line, _, isComplete := bytes.Cut(head, []byte("\n"))
	if isComplete || len(line) < lineBytes { // only a long line needs to be told from other values
		return false
	}
	dec := jsontext.NewDecoder(bytes.NewBuffer(line))
	if open, err := dec.ReadToken(); err != nil || open.Kind() != '{' {
		return false
	}
	for hasID := false; ; {
		name, err := dec.ReadToken()
		if err != nil || name.Kind() != '"' {
			return false
		}
		hasID = hasID || name.String() == "id"
		if name.String() == "snippets" {
			return hasID && dec.PeekKind() == '['
		}
		if dec.SkipValue() != nil {
			return false
		}
	}
}

// perLine reports whether a file has one value per line. A syntax error then affects only that line.
func perLine(head []byte, extension string) bool {
	head = bytes.TrimSpace(head)
	// A .json file of one line, or a first line longer than the head, may be one large value. Only the name tells.
	isOneLine := bytes.IndexByte(head, '\n') < 0
	mayBeOneValue := extension == ".json" || len(head) >= lineBytes-1
	if isOneLine && mayBeOneValue {
		return extension == ".ndjson" || extension == ".jsonl"
	}
	for line := range bytes.Lines(head) {
		line = bytes.TrimSpace(line)
		if len(line) == 0 {
			continue
		}
		onlyOpensObject := line[0] == '{' && len(line) < 3
		if line[0] == '[' || onlyOpensObject {
			return false
		}
		if line[0] == '{' && jsontext.Value(line).IsValid() {
			return true
		}
		// The first line is no valid object. It is a damaged record, unless it looks like the start of a longer value.
		return extension != ".json" && line[len(line)-1] != ',' && line[len(line)-1] != '['
	}
	return false
}

const escapedAdvice = `if PostgreSQL's COPY or \copy has written this JSON, export it with psql -At, or as CSV`

// readLines reads a value from each line. escaped means that the lines are in the text format of PostgreSQL's COPY.
func readLines(in *input, r *bufio.Reader, escaped bool, yield func(record) bool) error {
	bulkID := ""
	for number := 1; ; number++ {
		line, err := readLine(r)
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("line %d: %w", number, err)
		}
		if escaped {
			line = postgres.Unescape(line)
		}
		text := bytes.TrimSpace(line)
		if action, id := bulkAction(text); action == "delete" {
			in.LeaveOut("delete actions of a bulk file", 1)
			text = nil
		} else if action != "" {
			bulkID = id // for the document in the next line
			text = nil
		}
		if len(text) > 0 {
			for _, rec := range in.topRecords(text, record{id: bulkID}) {
				rec.line = number
				// The line has COPY's escapes, which weren't detected at the beginning of the file.
				if rec.err != nil && !rec.nested && postgres.IsEscapedJSON(text) {
					rec.err = fmt.Errorf("%w; %s", rec.err, escapedAdvice)
				}
				if !yield(rec) {
					return nil
				}
			}
			bulkID = ""
		}
		if err != nil {
			return nil
		}
	}
}

// bulkParameters are the members of an action in Elasticsearch's bulk API, other than those that begin with "_".
var bulkParameters = []string{"routing", "pipeline", "version", "version_type", "if_seq_no", "if_primary_term",
	"retry_on_conflict", "require_alias", "require_data_stream", "dynamic_templates",
	"list_executed_pipelines", "parent"}

// bulkAction parses an action line such as {"index": {"_id": "1"}}, which precedes each document in files for
// Elasticsearch's bulk API. action is "" for any other line.
func bulkAction(line []byte) (action, id string) {
	const longest = 4 << 10
	// This is called for every line, so parse only a short one that has the name of an action at its start.
	start := line[:min(len(line), 16)]
	for _, name := range []string{"index", "create", "update", "delete"} {
		if bytes.Contains(start, []byte(`"`+name+`"`)) {
			action = name
		}
	}
	if action == "" || len(line) > longest {
		return "", ""
	}
	var members map[string]map[string]jsontext.Value
	if json.Unmarshal(line, &members) != nil || len(members) != 1 || members[action] == nil {
		return "", ""
	}
	for name := range members[action] {
		if !strings.HasPrefix(name, "_") && !slices.Contains(bulkParameters, name) {
			return "", ""
		}
	}
	return action, jsonValue(members[action]["_id"]).text
}

// readLine returns the next line; io.EOF may come with the last one. An export's line may have any length, because
// appends can grow a document beyond every limit of a request.
func readLine(in *bufio.Reader) ([]byte, error) {
	var line []byte
	for {
		part, err := in.ReadSlice('\n')
		crossesLimit := len(line) <= limit.MaxValue && len(line)+len(part) > limit.MaxValue
		if crossesLimit && !beginsExport(line) {
			return nil, fmt.Errorf("it has more than %d bytes", limit.MaxValue)
		}
		line = append(line, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
	}
}

// values reads a file of JSON values. It never has more than one document in memory.
type values struct {
	in    *input
	guard *limit.Reader
	limit int // of a value, in bytes
	dec   *jsontext.Decoder
	yield func(record) bool
	count int // of the documents so far
	// held buffers the first value if it has no text. If no other value follows, the file is probably a configuration
	// file and is reported as having no documents.
	held []record
	// enclosing has what the objects that are being streamed pass on, the outermost first.
	enclosing []inheritance
}

func newValues(in *input, r io.Reader, maxBytes int, yield func(record) bool) *values {
	v := &values{in: in, guard: &limit.Reader{R: r, Left: maxBytes}, limit: maxBytes, yield: yield}
	// The decoder is lenient. Each document is validated later, so that an error fails only that document.
	v.dec = jsontext.NewDecoder(v.guard, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return v
}

// readValues reads values of at most maxBytes. If the first value is a larger object, it streams the documents
// nested in that object.
func readValues(in *input, r io.Reader, maxBytes int, yield func(record) bool) error {
	v := newValues(in, r, maxBytes, yield)
	v.guard.Replay = &bytes.Buffer{} // only for the first value, which may have to be read again
	for {
		kind := v.dec.PeekKind()
		if kind == '[' {
			v.guard.Replay = nil
			if err := v.array(record{}, ""); err != nil {
				return v.explain(err)
			}
			continue
		}
		value, err := v.next()
		if errors.Is(err, io.EOF) {
			if v.held != nil && len(in.Text) > 0 {
				if _, err := v.held[0].fields.named(in.Text[0], "--text"); err != nil {
					return fmt.Errorf("%w: %w", errNothing, err)
				}
			}
			if v.held != nil {
				return fmt.Errorf("%w: no field with a text; name it with --text (there are %s)",
					errNothing, cmp.Or(v.held[0].fields.names(), "no fields"))
			}
			if v.count == 0 {
				return errNothing
			}
			return nil
		}
		if errors.Is(err, limit.ErrLarge) && kind == '{' && v.guard.Replay != nil {
			// The object is too large to be a document, so it must be a container of documents.
			v = newValues(in, io.MultiReader(v.guard.Replay, r), maxBytes, yield)
			if err := v.object(record{}, 0); err != nil {
				return v.explain(err)
			}
			continue
		}
		v.guard.Replay = nil
		if err != nil {
			return v.explain(err)
		}
		found := in.topRecords(value, record{})
		isFirst := v.count == 0 && v.held == nil
		if isFirst && len(found) == 1 && in.lacksText(found[0]) {
			v.held = found
			continue
		}
		if v.held != nil {
			found = append(v.held, found...)
			v.held = nil
		}
		if !v.emit(found) {
			return nil
		}
	}
}

// sentenceWords is how many words a value needs to count as a text where it might also be a mere setting.
const sentenceWords = 8

// lacksText reports whether a record has no text, summary, title or sentence to search.
func (in *input) lacksText(rec record) bool {
	if rec.err != nil || rec.doc != nil || rec.hasTextOfParts || in.findText(rec.fields, hasText) {
		return false
	}
	f := rec.fields
	return f.find(summaryNames, hasText) == "" && f.find(titleNames, hasText) == "" && len(f.prose(sentenceWords)) == 0
}

// explain adds the position and a hint to a JSON syntax error.
func (v *values) explain(err error) error {
	if errors.Is(err, errStopped) {
		return nil
	}
	if errors.Is(err, limit.ErrUnpacked) {
		return limit.ErrUnpacked
	}
	if wrong, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		advice := hint(err)
		err = fmt.Errorf("the JSON is wrong after byte %d, at %q: %w%s",
			wrong.ByteOffset, wrong.JSONPointer, wrong.Err, advice)
		if advice == noComments {
			return commentError{err}
		}
	}
	return err
}

const noComments = "; JSON has no comments"

// commentError is the error for JSON with comments. Such a file is usually a configuration file, so it counts as having
// no documents.
type commentError struct{ error }

func (commentError) Is(target error) bool { return target == errNothing }

// hint says what to do about mistakes that programs and people often make.
func hint(err error) string {
	text := err.Error()
	switch {
	case strings.Contains(text, "character 'N'"), strings.Contains(text, "character 'I'"):
		return "; NaN and Infinity are not JSON, so write null"
	case strings.Contains(text, "character ',' at start"), strings.Contains(text, "character '}' at start"):
		return "; remove the comma after the last value"
	case strings.Contains(text, `character '\''`), strings.Contains(text, "character 'T'"),
		strings.Contains(text, "character 'F'"):
		return "; this looks like Python, where json.dumps writes JSON"
	case strings.Contains(text, "character '`'"):
		return "; remove the code fence around it"
	case strings.Contains(text, "character '/'"), strings.Contains(text, "character '#'"):
		return noComments
	}
	return ""
}

// next returns the next value.
func (v *values) next() (jsontext.Value, error) {
	v.guard.Left = v.limit
	return v.dec.ReadValue()
}

func (v *values) emit(records []record) bool {
	for _, rec := range records {
		v.count++
		for _, h := range slices.Backward(v.enclosing) {
			rec.inherit(h)
		}
		if !v.yield(rec) {
			return false
		}
	}
	return true
}

// array reads the documents of an array, which is the member with this name, if any.
func (v *values) array(around record, name string) error {
	if _, err := v.dec.ReadToken(); err != nil {
		return err
	}
	for v.dec.PeekKind() != ']' {
		value, err := v.next()
		if err != nil {
			return err
		}
		found := v.in.topRecords(value, around)
		addKey(found, name)
		if !v.emit(found) {
			return errStopped
		}
	}
	_, err := v.dec.ReadToken()
	return err
}

// object streams the documents nested in an object that is too large to be a document itself.
func (v *values) object(around record, depth int) error {
	if depth > maxNesting {
		return errors.New("its objects are nested too deep")
	}
	if _, err := v.dec.ReadToken(); err != nil {
		return err
	}
	lists := columns{}
	// Records aren't held back, so they inherit only from the fields above them.
	outer := record{fields: fields{}}
	passOn := func() {
		if h := &v.enclosing[depth]; len(outer.fields) > 0 && len(h.around) < maxNesting {
			h.inherit(v.in.inheritanceOf(&outer, isScalar))
			clear(outer.fields)
		}
	}
	v.enclosing = append(v.enclosing[:depth], inheritance{})
	_, ownerField := v.in.ownerField()
	before := v.count
	for v.dec.PeekKind() != '}' {
		v.guard.Left = v.limit
		token, err := v.dec.ReadToken()
		if err != nil {
			return err
		}
		name := token.String()
		namesOwner := name == "owner" || ownerField != "" && strings.HasPrefix(ownerField+".", name+".")
		switch kind := v.dec.PeekKind(); {
		case namesOwner && v.count > before:
			return fmt.Errorf("%q comes after documents; in so large an object, write it first", name)
		case kind == '[' && slices.Contains(columnNames, name):
			passOn()
			err = v.column(lists, name)
		case kind == '[':
			passOn()
			err = v.array(around, name)
		case kind == '{' && !namesOwner:
			passOn()
			err = v.object(around, depth+1)
			v.enclosing = v.enclosing[:depth+1]
		default:
			var value jsontext.Value
			value, err = v.next()
			if err == nil && namesOwner && !value.IsValid() { // the decoder is lenient, and no document would report it
				return fmt.Errorf("%q can't be read: %w", name, json.Unmarshal(value, new(any)))
			}
			if err == nil && len(outer.fields) < limit.MaxTableColumns {
				outer.fields[name] = jsonValue(value)
				around.remember(name, outer.fields[name])
			}
		}
		if err != nil {
			return err
		}
	}
	for name := range outer.fields {
		v.in.leaveOutField(name)
	}
	if !v.emit(lists.records()) {
		return errStopped
	}
	_, err := v.dec.ReadToken()
	return err
}

// remember records the title or id of an enclosing object, such as a chat, for the documents inside it.
func (r *record) remember(name string, v value) {
	if slices.Contains(titleNames, normalizeName(name)) && v.text != "" {
		r.title = cutTitle(v.text)
	}
	if slices.Contains(idNames, normalizeName(name)) && v.text != "" {
		r.partOf = v.text
	}
}

// columns holds the parallel lists of a Chroma export: the ids, the texts and so on.
type columns map[string][]jsontext.Value

var columnNames = []string{"ids", "documents", "metadatas", "embeddings", "uris"}

// column reads one of the parallel lists into memory. No document is complete before the last list has been read.
func (v *values) column(lists columns, name string) error {
	size := 0
	if _, err := v.dec.ReadToken(); err != nil {
		return err
	}
	for v.dec.PeekKind() != ']' {
		value, err := v.next()
		if err != nil {
			return err
		}
		if err := checkShape(value); err != nil {
			return err
		}
		size += len(value)
		if size > maxColumns {
			return fmt.Errorf("the list %q has more than %d bytes; export fewer documents at a time", name, maxColumns)
		}
		lists[name] = append(lists[name], value.Clone())
	}
	_, err := v.dec.ReadToken()
	return err
}

// columnsOf returns the lists among the fields that have one of the columnNames.
func columnsOf(f fields) columns {
	lists := columns{}
	for _, name := range columnNames {
		var list []jsontext.Value
		if raw := f[name].json; raw != nil && raw.Kind() == '[' && json.Unmarshal(raw, &list) == nil {
			lists[name] = list
		}
	}
	return lists
}

// records zips the parallel lists into one record per document.
func (c columns) records() (out []record) {
	ids := c["ids"]
	texts := c["documents"]
	if len(ids) == 0 || len(texts)+len(c["metadatas"]) == 0 {
		return nil
	}
	if ids[0].Kind() == '[' { // a query response has one list per query
		for i := range ids {
			inner := fields{}
			for name, lists := range c {
				if i < len(lists) {
					inner[name] = value{json: lists[i]}
				}
			}
			out = append(out, columnsOf(inner).records()...)
		}
		return out
	}
	for i := range ids {
		f := fields{}
		for name, one := range map[string]string{
			"ids": "id", "documents": "document", "metadatas": "metadata", "embeddings": "embedding", "uris": "uri",
		} {
			if i < len(c[name]) && c[name][i].Kind() != 'n' {
				f[one] = jsonValue(c[name][i])
			}
		}
		rec := record{fields: f, nested: true}
		if isID(f["id"]) {
			rec.idField = "id"
		}
		if hasText(f["document"]) {
			rec.textField = "document"
		}
		f.lift(metadataNames)
		f.unwrapNode()
		out = append(out, rec)
	}
	return out
}

// jsonValue converts valid JSON to a field value. Numbers stay as they are written.
func jsonValue(raw jsontext.Value) value {
	raw = bytes.TrimSpace(raw)
	switch raw.Kind() {
	case '"':
		var text string
		if json.Unmarshal(raw, &text, jsontext.AllowInvalidUTF8(true)) != nil {
			return value{}
		}
		if text == "" {
			return value{json: jsontext.Value(`""`), empty: true}
		}
		return textValue(text)
	case 'n':
		return value{json: jsontext.Value("null"), empty: true}
	case '{', '[':
		raw = raw.Clone()
		if bytes.IndexByte(raw, '"') < 0 {
			// Without strings, as in a vector, the canonical form only lacks the white space, so nothing is parsed.
			return value{json: slices.DeleteFunc(raw, func(c byte) bool { return c <= ' ' })}
		}
		if raw.Canonicalize(jsontext.CanonicalizeRawInts(false), jsontext.CanonicalizeRawFloats(false)) == nil {
			raw = norm.NFC.Bytes(raw)
		}
		return value{json: raw}
	default:
		return value{text: string(raw), json: raw.Clone()}
	}
}

// jsonFields returns the members of a JSON object.
func jsonFields(object jsontext.Value) (fields, error) {
	var members map[string]jsontext.Value
	if err := json.Unmarshal(object, &members); err != nil {
		return nil, err
	}
	f := make(fields, len(members))
	for name, member := range members {
		f[name] = jsonValue(member)
	}
	return f, nil
}
