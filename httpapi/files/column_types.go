package files

import (
	"bufio"
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/postgres"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file infers which columns of a CSV file hold vectors, JSON, arrays or booleans, as PostgreSQL writes them. A
// single cell isn't enough to decide, because "f" and "{name}" may also be plain text. So a column gets a type only if
// all its cells so far parse as that type, and at least one cell is unlikely to be text.

const (
	// To infer the types, up to typeFileBytes of a file are read in an extra pass. A stream can't be read twice, so up
	// to typeStreamBytes of it are buffered. The usual sample (sampleBytes) is too small: it holds only a dozen rows
	// with vectors.
	typeFileBytes   = 256 << 20
	typeStreamBytes = 16 << 20
	// typeSampleRows is the number of rows after which the inference stops if no column seems to have a type.
	typeSampleRows = 1000
	// vectorSampleCells is how many cells decide whether a column has vectors, which are slow to parse.
	vectorSampleCells = 100
)

// typeSet is a set of the types that a cell or a column may have.
type typeSet uint8

const (
	typeBoolean typeSet = 1 << iota
	typeJSON
	typeArray
	typeNumberArray // this type and typeBooleanArray both imply typeArray
	typeBooleanArray

	anyArray = typeArray | typeNumberArray | typeBooleanArray
	anyType  = typeBoolean | typeJSON | anyArray
)

// columnType collects the evidence about a column's type from the cells seen so far.
type columnType struct {
	// possible holds the types as which every cell parses. evident holds the types for which some cell is strong
	// evidence, as {"a":1} is for JSON. likely holds the types with weaker evidence, such as a lone "t", which counts
	// only if the table comes from PostgreSQL.
	possible, evident, likely typeSet
	hasTrue, hasFalse         bool
	// If the column is named like a vector, vectors and others count the cells that are and aren't vectors. The
	// majority decides, so that a few damaged cells don't make the whole column text.
	minDimension    int // see Options.minDimension
	vectors, others int
	dimension       int // the dimension of the column's longest vector
}

func (c *columnType) hasVectors() bool { return c.vectors > c.others }

// tableTypes has the types of a table's columns.
type tableTypes struct {
	columns []columnType
	// fromPostgres is set if the sample has a value in a form that is peculiar to PostgreSQL.
	fromPostgres bool
}

var (
	postgresTime = regexp.MustCompile(`^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d+)?[-+]\d\d$`)
	// quantifier matches a cell such as {1,3}. That is an array in a table from PostgreSQL, but elsewhere it is more
	// likely a set or part of a regular expression.
	quantifier = regexp.MustCompile(`^\{\d+,\d+\}$`)
)

// observe updates the evidence about the column's type with one cell, which must not be empty.
func (c *columnType) observe(cell string) {
	if c.minDimension > 0 {
		if vector := parseVector(cell); len(vector) >= c.minDimension {
			c.vectors++
			c.dimension = max(c.dimension, len(vector))
			c.possible = 0 // a vector is kept as text until chooseVector parses it
			return
		}
		c.others++
	}
	if c.possible == 0 {
		return
	}
	var fits typeSet
	if cell == "t" || cell == "f" {
		fits = typeBoolean
		c.hasTrue = c.hasTrue || cell == "t"
		c.hasFalse = c.hasFalse || cell == "f"
		c.likely |= typeBoolean
		if c.hasTrue && c.hasFalse {
			c.evident |= typeBoolean
		}
	}
	c.possible &= fits | c.observeJSON(cell) | c.observeArray(cell)
}

func (c *columnType) observeJSON(cell string) typeSet {
	if c.possible&typeJSON == 0 || !jsontext.Value(cell).IsValid() {
		return 0
	}
	switch {
	case cell[0] != '{' && cell[0] != '[': // a scalar, such as a number, is no evidence of JSON
	case strings.Contains(cell, `"`):
		c.evident |= typeJSON
	// jsonb writes a space after each comma. Without that space, [1] and [1,5] may be citations.
	case len(cell) == len("{}"), strings.Contains(cell, ", "):
		c.likely |= typeJSON
	}
	return typeJSON
}

func (c *columnType) observeArray(cell string) typeSet {
	if c.possible&typeArray == 0 || len(cell) > guessedMetadataBytes {
		return 0
	}
	fits := anyArray
	elements := 0
	_, ok := postgres.Array(cell, func(element string) any {
		elements++
		if jsontext.Value(element).Kind() != '0' || plainNumber(element) == nil {
			fits &^= typeNumberArray
		}
		if element != "t" && element != "f" {
			fits &^= typeBooleanArray
		}
		return nil
	})
	switch {
	case !ok:
		return 0
	case elements > 1 && !quantifier.MatchString(cell):
		c.evident |= anyArray
	case !strings.HasPrefix(cell, "{{"): // {{name}} is a template's placeholder, even in a table from PostgreSQL
		c.likely |= anyArray
	}
	return fits
}

// of returns the types that have been inferred for a column. The set is empty for an ordinary column.
func (t *tableTypes) of(c *columnType) typeSet {
	if t.fromPostgres {
		return c.possible & (c.evident | c.likely)
	}
	return c.possible & c.evident
}

// inferTypes sets l.types. The caller must continue with the returned reader, which is still at the beginning of the
// table.
func (in *input) inferTypes(r *bufio.Reader, l *layout, isWholeFile bool) (*bufio.Reader, error) {
	t := &l.types
	t.columns = make([]columnType, len(l.names))
	hasTextName := slices.ContainsFunc(l.names, func(name string) bool {
		return slices.Contains(textNames, normalizeName(name))
	})
	for i, name := range l.names {
		// If the table has a text column, a column such as "notes" is ordinary metadata, and so may have a type.
		isSpare := hasTextName && !in.namesColumns() && slices.Contains(summaryNames, normalizeName(name))
		if !in.isRaw(name) || isSpare {
			t.columns[i] = columnType{possible: anyType, minDimension: in.minDimension(name)}
		}
		// Where a single number would stay text, as a postal code does, the numbers in an array stay text too.
		if in.Decimals == AsText || codeColumn.MatchString(name) {
			t.columns[i].possible &^= typeNumberArray
		}
	}
	for _, row := range l.sample {
		t.observe(row)
	}
	mayHaveTypes := slices.ContainsFunc(t.columns, func(c columnType) bool { return c.possible != 0 })
	switch {
	case !mayHaveTypes, isWholeFile, len(l.sample) == 0:
	case in.seekable != nil:
		again := textenc.Unchecked(io.NewSectionReader(in.seekable, 0, in.seekable.Size()), in.from)
		l.observeFurtherRows(textenc.WithUnixLineEnds(again), typeFileBytes)
	default:
		r = bufio.NewReaderSize(r, typeStreamBytes)
		head, err := r.Peek(typeStreamBytes)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		l.observeFurtherRows(bytes.NewReader(head), typeStreamBytes)
	}
	for i := range t.columns {
		c := &t.columns[i]
		t.fromPostgres = t.fromPostgres || c.hasVectors() || t.of(c)&^typeJSON != 0
	}
	return r, nil
}

func (t *tableTypes) observe(row []string) {
	for i, cell := range row[:min(len(row), len(t.columns))] {
		if c := &t.columns[i]; cell != "" && c.vectors < vectorSampleCells {
			c.observe(cell)
			t.fromPostgres = t.fromPostgres || postgresTime.MatchString(cell)
		}
	}
}

// observeFurtherRows observes the rows below l.sample, within the first maxBytes of a file. It stops at an error, which
// readRows reports.
func (l *layout) observeFurtherRows(file io.Reader, maxBytes int64) {
	head := &io.LimitedReader{R: file, N: maxBytes}
	r := bufio.NewReader(head)
	if l.hint {
		_, _ = r.ReadSlice('\n')
	}
	_, _ = r.Discard(l.commentBytes)
	guard := &limit.Reader{R: r}
	separators := &separatorCounter{r: guard, separator: []byte(string(l.separator))}
	table := rows(separators, l.separator, l.lazy)
	seemsTyped := func(c columnType) bool { return c.possible&(c.evident|c.likely) != 0 }
	for at := 0; ; at++ {
		if at%typeSampleRows == 0 && at > 0 && !slices.ContainsFunc(l.types.columns, seemsTyped) {
			return
		}
		guard.Left = limit.MaxValue
		// Stop at a row that has more separators than four vectors of the largest dimension. Parsing it twice would
		// cost too much.
		separators.count = limit.MaxObjects - 4*snippet.MaxDimension
		row, err := table.Read()
		if err != nil || head.N == 0 { // at maxBytes, the row may be incomplete
			return
		}
		if at > l.above+len(l.sample) {
			l.types.observe(tabular.TrimCells(row))
		}
	}
}

// typedValue converts a cell of column i to the column's inferred type. ok is false for an ordinary cell, which the
// caller must convert. The cell also counts as evidence for the type, because the column may have been empty in the
// sample.
func (in *input) typedValue(l *layout, i int, cell string) (_ value, ok bool) {
	c := &l.types.columns[i]
	if c.hasVectors() {
		return value{text: cell}, true
	}
	before := *c
	c.observe(cell)
	types := l.types.of(c)
	if types == 0 && l.types.of(&before) == 0 {
		// If a cell looks like a vector but its column is mostly text, isText keeps chooseVector from using the cell.
		return value{text: cell, isText: !c.hasVectors()}, c.vectors > before.vectors
	}
	if types == typeBoolean {
		return value{text: cell, json: strconv.AppendBool(nil, cell == "t"), written: cell}, true
	}
	raw := jsontext.Value(cell)
	isMetadata := types&typeJSON != 0 && strings.Contains(l.names[i], "meta")
	// Only {} is both valid JSON and a PostgreSQL array. In a column named like "metadata", it is an empty object.
	if types&typeArray != 0 && !isMetadata {
		raw = arrayAsJSON(cell, types)
	}
	most := guessedMetadataBytes // larger JSON stays text, unless its column says that it is metadata
	if isMetadata {
		most = snippet.MaxMetadataBytes
	}
	if types == 0 || !fitsMetadata(raw, most) {
		*c = before
		in.Note(fmt.Sprintf("a value of the column %.60q stays text: it lacks the type of the others, "+
			"or is beyond the limits of metadata", l.names[i]))
		return textValue(cell), true
	}
	v := jsonValue(raw)
	v.written = cell
	return v, true
}

func fitsMetadata(raw jsontext.Value, maxBytes int) bool {
	metadata, err := snippet.CanonicalMetadata("", fmt.Appendf(nil, `{"v":%s}`, raw))
	return err == nil && len(metadata) <= maxBytes
}

func arrayAsJSON(cell string, types typeSet) jsontext.Value {
	list, _ := postgres.Array(cell, func(element string) any {
		switch {
		case types&typeNumberArray != 0:
			return plainNumber(element)
		case types&typeBooleanArray != 0:
			return element == "t"
		}
		return element
	})
	raw, _ := json.Marshal(list) // if this fails, fitsMetadata rejects the result
	return raw
}

// liftColumns turns the members of a JSON column such as "metadata" into top-level fields of the row. It does so for
// the same names as in a JSON file. The row's own id and text columns take precedence over these members.
func (rec *record) liftColumns() {
	f := rec.fields
	rec.hasID = true
	rec.idField = f.find(idNames, isID)
	rec.textField = f.find(textNames, hasText)
	names := metadataNames
	if rec.textField == "" {
		rec.textField = f.find(summaryNames, hasText)
		names = slices.Concat(wrappers, names)
	}
	rec.lifted = f.lift(names)
}

// hasTextInJSON reports whether any sampled row has a text field inside a JSON column that liftColumns would unpack.
func (in *input) hasTextInJSON(l *layout) bool {
	return slices.ContainsFunc(l.sample, func(row []string) bool {
		f := fields{}
		for i, cell := range row[:min(len(row), len(l.names))] {
			if l.types.of(&l.types.columns[i])&typeJSON != 0 {
				f[l.names[i]] = value{json: jsontext.Value(cell)}
			}
		}
		f.lift(slices.Concat(wrappers, metadataNames))
		return in.findText(f, hasText)
	})
}
