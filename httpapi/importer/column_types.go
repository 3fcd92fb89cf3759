package importer

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/snipdb/snipdb/httpapi/importer/internal/limit"
	"github.com/snipdb/snipdb/httpapi/importer/internal/postgres"
	"github.com/snipdb/snipdb/httpapi/importer/internal/tabular"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file infers which columns of a CSV file have vectors, JSON, arrays or booleans, as PostgreSQL writes them. One
// cell can't tell, because f and {name} are also text. So a column has a type only if all its cells so far parse as
// that type, and one of them is unlikely to be text.

const (
	// typeFileBytes is how much of a file is read twice to infer the types, and typeStreamBytes how much of a stream is
	// buffered for that. With vectors, sampleBytes are only a dozen rows.
	typeFileBytes   = 256 << 20
	typeStreamBytes = 16 << 20
	// typeSampleRows is after how many rows that ends, if no column seems to have a type.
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
	typeNumberArray // implies typeArray, like typeBooleanArray
	typeBooleanArray

	anyArray = typeArray | typeNumberArray | typeBooleanArray
	anyType  = typeBoolean | typeJSON | anyArray
)

// columnType is what the cells of a column have shown so far.
type columnType struct {
	// possible has the types as which all cells parse. evident has those of which a cell is typical, and likely those
	// for which that is so in a table from PostgreSQL.
	possible, evident, likely typeSet
	hasTrue, hasFalse         bool
	// A column with the name of a vector counts its cells. A few damaged ones must not cost the others their vectors.
	minDimension    int // see Options.minDimension
	vectors, others int
	dimension       int // of its first vector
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
	// quantifier matches what is an array only in a table from PostgreSQL, and otherwise rather a set or a pattern.
	quantifier = regexp.MustCompile(`^\{\d+,\d+\}$`)
)

// observe narrows the column's types by a cell that isn't empty.
func (c *columnType) observe(cell string) {
	if c.minDimension > 0 {
		if vector := parseVector(cell); len(vector) >= c.minDimension {
			c.vectors++
			c.dimension = cmp.Or(c.dimension, len(vector))
			c.possible = 0 // it stays text until chooseVector takes it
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
	case cell[0] != '{' && cell[0] != '[': // a number says nothing
	case strings.Contains(cell, `"`):
		c.evident |= typeJSON
	case len(cell) == len("{}"), strings.Contains(cell, ", "): // jsonb has spaces; [1] and [1,5] may be references
		c.likely |= typeJSON
	}
	return typeJSON
}

func (c *columnType) observeArray(cell string) typeSet {
	if c.possible&typeArray == 0 || len(cell) > snippet.MaxMetadataBytes {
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
	case !strings.HasPrefix(cell, "{{"): // {{name}} is a placeholder in any table
		c.likely |= anyArray
	}
	return fits
}

// of returns the types as which a column is read; none for ordinary cells.
func (t *tableTypes) of(c *columnType) typeSet {
	if t.fromPostgres {
		return c.possible & (c.evident | c.likely)
	}
	return c.possible & c.evident
}

// inferTypes sets l.types. It returns the reader to go on with, which is still at the beginning of the table.
func (in *input) inferTypes(r *bufio.Reader, l *layout, isWholeFile bool) (*bufio.Reader, error) {
	t := &l.types
	t.columns = make([]columnType, len(l.names))
	hasTextName := slices.ContainsFunc(l.names, func(name string) bool {
		return slices.Contains(textNames, normalizeName(name))
	})
	for i, name := range l.names {
		// Beside a text, a column such as "notes" is ordinary metadata.
		isSpare := hasTextName && !in.namesColumns() && slices.Contains(summaryNames, normalizeName(name))
		if !in.isRaw(name) || isSpare {
			t.columns[i] = columnType{possible: anyType, minDimension: in.minDimension(name)}
		}
		if in.Decimals == AsText || codeColumn.MatchString(name) { // as for a cell with one number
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
		file := io.NewSectionReader(in.seekable, 0, in.seekable.Size())
		again := input{Options: in.Options, raw: bufio.NewReaderSize(file, headBytes)}
		l.observeFurtherRows(again.text(), typeFileBytes)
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
		// A row with more separators than a few vectors have is too costly to be parsed twice.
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

// typedValue returns the value of a cell in column i, unless it is an ordinary one. It observes the cell too, because
// the column may have been empty in the sample.
func (in *input) typedValue(l *layout, i int, cell string) (_ value, ok bool) {
	c := &l.types.columns[i]
	if c.hasVectors() {
		return value{text: cell}, true
	}
	before := *c
	c.observe(cell)
	types := l.types.of(c)
	if types == 0 && l.types.of(&before) == 0 {
		// In a column that is mostly text, this keeps chooseVector from taking what looks like a vector.
		return value{text: cell, isText: !c.hasVectors()}, c.vectors > before.vectors
	}
	if types == typeBoolean {
		return value{text: cell, json: strconv.AppendBool(nil, cell == "t"), written: cell}, true
	}
	raw := jsontext.Value(cell)
	isEmptyObject := types&typeJSON != 0 && strings.Contains(l.names[i], "meta") // only {} is both JSON and an array
	if types&typeArray != 0 && !isEmptyObject {
		raw = arrayAsJSON(cell, types)
	}
	if types == 0 || !fitsMetadata(raw) {
		*c = before
		in.Note(fmt.Sprintf("a value of the column %.60q stays text: it lacks the type of the others, "+
			"or is beyond the limits of metadata", l.names[i]))
		return textValue(cell), true
	}
	v := jsonValue(raw)
	v.written = cell
	return v, true
}

func fitsMetadata(raw jsontext.Value) bool {
	_, err := snippet.CanonicalMetadata("", fmt.Appendf(nil, `{"v":%s}`, raw))
	return err == nil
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
	raw, _ := json.Marshal(list) // after an error, fitsMetadata refuses it
	return raw
}

// liftColumns moves the members of a row's JSON to the top level, for the columns at which an object of a JSON file
// has that done. The row's own id and text take precedence.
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

// hasTextInJSON reports whether a row of the sample has a text among the members that liftColumns moves.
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
