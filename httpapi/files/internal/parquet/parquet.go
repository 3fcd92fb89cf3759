package parquet

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"
	"uuid"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

// parquetMagic begins and ends a Parquet file.
const parquetMagic = "PAR1"

// Begins reports whether a file begins with the magic bytes and the header of a page. In Thrift's compact protocol,
// 0x15 introduces the header's first field, a 32-bit integer.
func Begins(head []byte) bool { return bytes.HasPrefix(head, []byte(parquetMagic+"\x15")) }

// Read calls yield with each row, until that returns false. It returns limit.ErrLarge at a row that is too large for a
// document. isVector says which columns may become a Row's Vector.
func Read(
	file *io.SectionReader, remarks report.Remarks, budget *limit.Budget, isVector func(column string) bool,
	yield func(*Row) bool,
) error {
	var reader *parquet.GenericReader[any]
	var halves []bool
	err := withoutPanic(func() error {
		opened, err := openParquet(file, budget)
		if err != nil {
			return err
		}
		if isDeeper(opened.Schema(), limit.MaxDepth) {
			return limit.ErrTooDeep
		}
		reader = parquet.NewGenericReader[any](opened)
		halves = halfColumns(opened.Metadata())
		return nil
	})
	if err != nil {
		return err
	}
	defer reader.Close()
	rows := make([]parquet.Row, 1)
	for {
		w := rowWriter{Remarks: remarks, halves: halves, isVector: isVector}
		err := withoutPanic(func() error {
			n, err := reader.ReadRows(rows)
			if n == 1 {
				w.row(reader.Schema(), rows[0])
			}
			return err
		})
		// Dictionary and run-length encoding expand like any compression, so the output is charged to the budget.
		budget.Used += int64(len(w.out) + 4*len(w.vector))
		switch {
		case len(w.out) > limit.MaxValue:
			return limit.ErrLarge
		case budget.Exceeded():
			return limit.ErrUnpacked
		case err != nil && !errors.Is(err, io.EOF):
			return err
		}
		if len(w.out) > 0 && !yield(&Row{JSON: w.out, Vector: w.vector, Whole: w.whole}) {
			return nil
		}
		if err != nil || len(w.out) == 0 {
			return nil
		}
	}
}

func openParquet(file *io.SectionReader, budget *limit.Budget) (*parquet.File, error) {
	open := func(file *io.SectionReader) (*parquet.File, error) {
		return parquet.OpenFile(file, file.Size(), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	}
	if err := checkFooter(file); err != nil {
		return nil, err
	}
	opened, err := open(file)
	if err != nil {
		return nil, err
	}
	if err := checkParquet(file, opened.Metadata(), budget); err != nil || !hasOldLZ4(opened.Metadata()) {
		return opened, err
	}
	file, err = withoutOldLZ4(file, opened.Metadata())
	if err != nil {
		return nil, err
	}
	return open(file)
}

// halfColumns reports for each leaf column whether it has 16-bit floats.
func halfColumns(meta *format.FileMetaData) (halves []bool) {
	for _, e := range meta.Schema {
		if e.Type.Valid && e.NumChildren.V == 0 {
			_, half := e.LogicalType.Value.(*format.Float16Type)
			halves = append(halves, half)
		}
	}
	return halves
}

// withoutPanic calls the library, which panics at some damaged files.
func withoutPanic(call func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%v", cause)
		}
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, limit.ErrUnpacked) {
			err = fmt.Errorf("the Parquet file can't be read: %w", err)
		}
	}()
	return call()
}

// rowWriter writes a row as JSON. The library can fill a map, but with the physical types: a date or a decimal would
// become an integer, and a large unsigned number a negative one.
type rowWriter struct {
	report.Remarks
	halves []bool // see halfColumns
	out    []byte
	// isVector is that of Read. vector is the column that takeVector has left out, and whole returns out with it.
	isVector func(column string) bool
	vector   []float32
	whole    func() []byte
}

// levels are those of a node, as in the Dremel paper. On the path from the root to the node, definition counts the
// nodes that may be absent, and repetition those that may be repeated.
type levels struct{ definition, repetition int }

func (w *rowWriter) row(schema parquet.Node, row parquet.Row) {
	var columns [][]parquet.Value
	row.Range(func(_ int, values []parquet.Value) bool {
		columns = append(columns, values)
		return true
	})
	w.present(schema, levels{}, columns, false)
}

// node writes a node that may be absent or repeated. columns has the values of the leaves below it. inList means that
// it is the repeated group of a list, which only wraps the element.
func (w *rowWriter) node(node parquet.Node, at levels, columns [][]parquet.Value, inList bool) {
	if !node.Required() {
		at.definition++
	}
	absent := len(columns) == 0 || columns[0][0].DefinitionLevel() < at.definition
	switch {
	case !node.Repeated() && absent:
		w.out = append(w.out, "null"...)
	case !node.Repeated():
		w.present(node, at, columns, inList)
	case absent:
		w.out = append(w.out, "[]"...)
	default:
		at.repetition++
		w.out = append(w.out, '[')
		element := make([][]parquet.Value, len(columns))
		for len(columns[0]) > 0 && len(w.out) <= limit.MaxValue {
			// In each column, an element has one value and those after it that repeat at a deeper level.
			for i, values := range columns {
				n := 1
				for n < len(values) && values[n].RepetitionLevel() > at.repetition {
					n++
				}
				element[i] = values[:n]
				columns[i] = values[n:]
			}
			w.present(node, at, element, inList)
			w.out = append(w.out, ',')
		}
		w.out[len(w.out)-1] = ']' // replaces the last comma
	}
}

// present writes one value of a node.
func (w *rowWriter) present(node parquet.Node, at levels, columns [][]parquet.Value, inList bool) {
	if node.Leaf() {
		w.leaf(node.Type(), columns[0][0])
		return
	}
	children := node.Fields()
	if len(children) == 1 && inList {
		w.node(children[0], at, columns, false)
		return
	}
	switch logicalType(node.Type()).(type) {
	case *format.ListType, *format.MapType: // a map becomes a list of objects with "key" and "value"
		if len(children) == 1 {
			w.node(children[0], at, columns, true)
			return
		}
	}
	w.out = append(w.out, '{')
	for i, child := range children {
		if i > 0 {
			w.out = append(w.out, ',')
		}
		n := leaves(child)
		w.text(child.Name())
		w.out = append(w.out, ':')
		if at != (levels{}) || !w.takeVector(child, columns[:n]) {
			w.node(child, at, columns[:n], false)
		}
		columns = columns[n:]
	}
	w.out = append(w.out, '}')
}

// isDeeper reports whether a schema has more than so many levels below node.
func isDeeper(node parquet.Node, levels int) bool {
	return levels < 0 ||
		slices.ContainsFunc(node.Fields(), func(child parquet.Field) bool { return isDeeper(child, levels-1) })
}

// leaves counts the columns below a node.
func leaves(node parquet.Node) (n int) {
	if node.Leaf() {
		return 1
	}
	for _, child := range node.Fields() {
		n += leaves(child)
	}
	return n
}

func logicalType(t parquet.Type) format.LogicalTypeValue {
	if logical := t.LogicalType(); logical != nil {
		return logical.Value
	}
	return nil
}

func (w *rowWriter) text(s string) { w.out, _ = jsontext.AppendQuote(w.out, s) } // it replaces invalid UTF-8

// leaf writes a value by its logical type.
func (w *rowWriter) leaf(t parquet.Type, v parquet.Value) {
	const day = 24 * 60 * 60
	if w.halves[v.Column()] {
		w.float(halfFloat(binary.LittleEndian.Uint16(v.ByteArray())), 32)
		return
	}
	switch logical := logicalType(t).(type) {
	case *format.DateType:
		w.text(time.Unix(int64(v.Int32())*day, 0).UTC().Format(time.DateOnly))
	case *format.TimestampType:
		unit := logical.Unit.Value.Duration()
		perSecond := int64(time.Second / unit)
		at := time.Unix(v.Int64()/perSecond, v.Int64()%perSecond*int64(unit)).UTC()
		if logical.IsAdjustedToUTC {
			w.text(at.Format(time.RFC3339Nano))
		} else {
			w.text(at.Format("2006-01-02T15:04:05.999999999"))
		}
	case *format.TimeType:
		w.text(time.Time{}.Add(time.Duration(v.Int64()) * logical.Unit.Value.Duration()).Format("15:04:05.999999999"))
	case *format.DecimalType:
		w.decimal(v, int(logical.Scale))
	case *format.UUIDType:
		w.text(uuid.UUID(v.ByteArray()).String())
	case *format.IntType:
		switch {
		case logical.IsSigned:
			w.physical(v)
		case v.Kind() == parquet.Int32:
			w.out = strconv.AppendUint(w.out, uint64(v.Uint32()), 10)
		default:
			w.out = strconv.AppendUint(w.out, v.Uint64(), 10)
		}
	default:
		w.physical(v)
	}
}

// physical writes a value by its physical type.
func (w *rowWriter) physical(v parquet.Value) {
	const unixEpochJulianDay = 2440588
	switch v.Kind() {
	case parquet.Boolean:
		w.out = strconv.AppendBool(w.out, v.Boolean())
	case parquet.Int32:
		w.out = strconv.AppendInt(w.out, int64(v.Int32()), 10)
	case parquet.Int64:
		w.out = strconv.AppendInt(w.out, v.Int64(), 10)
	case parquet.Int96: // the timestamps of Spark and Hive: the nanoseconds of the day, and the Julian day
		parts := v.Int96()
		nanoseconds := int64(parts[1])<<32 | int64(parts[0])
		days := int64(parts[2]) - unixEpochJulianDay
		at := time.Unix(days*24*60*60, nanoseconds)
		w.text(at.UTC().Format(time.RFC3339Nano))
	case parquet.Float:
		w.float(float64(v.Float()), 32)
	case parquet.Double:
		w.float(v.Double(), 64)
	default:
		if raw := v.ByteArray(); utf8.Valid(raw) && !v.IsNull() {
			w.text(string(raw))
			return
		}
		if !v.IsNull() {
			w.LeaveOut("binary values", 1)
		}
		w.out = append(w.out, "null"...)
	}
}

func (w *rowWriter) float(f float64, bits int) {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		w.LeaveOut("values that are NaN or infinite", 1)
		w.out = append(w.out, "null"...)
		return
	}
	// json.Marshal writes no exponent in this range, so strconv gives the same text without allocating for each value.
	if abs := math.Abs(f); abs == 0 || abs >= 1e-6 && abs < 1e21 {
		w.out = strconv.AppendFloat(w.out, f, 'f', -1, bits)
		return
	}
	var number any = f
	if bits == 32 {
		number = float32(f)
	}
	text, _ := json.Marshal(number) // it fails only for NaN and infinities
	w.out = append(w.out, text...)
}

// halfFloat converts an IEEE 754 number of 16 bits.
func halfFloat(bits uint16) float64 {
	sign := 1 - 2*float64(bits>>15)
	exponent := int(bits >> 10 & 0x1f)
	fraction := float64(bits & 0x3ff)
	switch exponent {
	case 0: // subnormal
		return sign * math.Ldexp(fraction, -24)
	case 0x1f: // NaN or infinite; both are left out
		return math.NaN()
	}
	return sign * math.Ldexp(1024+fraction, exponent-25) // the bias is 15, and the fraction has 10 bits
}

// decimal writes a decimal, which is stored as an integer whose last scale digits follow the point.
func (w *rowWriter) decimal(v parquet.Value, scale int) {
	const maxDecimalDigits = 80
	n := new(big.Int)
	switch v.Kind() {
	case parquet.Int32:
		n.SetInt64(int64(v.Int32()))
	case parquet.Int64:
		n.SetInt64(v.Int64())
	default: // two's complement, big-endian
		raw := v.ByteArray()
		n.SetBytes(raw)
		if len(raw) > 0 && raw[0] >= 0x80 {
			n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(raw))))
		}
	}
	// The file chooses the scale and the length, so bound the arithmetic. A digit takes less than 4 bits.
	if scale < 0 || scale > maxDecimalDigits || n.BitLen() > 4*maxDecimalDigits {
		w.float(math.NaN(), 64)
		return
	}
	divisor := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(scale)), nil)
	w.out = append(w.out, new(big.Rat).SetFrac(n, divisor).FloatString(scale)...)
}
