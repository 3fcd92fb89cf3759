package files

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// This file divides a CSV file into rows, and keeps a stray quotation mark from merging them.

// readRows reads a table from its beginning. It calls add with each row below the header, and fail for those that
// can't be read, until one of them returns false.
func (in *input) readRows(r *bufio.Reader, l *layout, fail func(record) bool, add func([]string, int) bool) error {
	unseen := 0 // the lines that the CSV reader doesn't see
	if l.hint {
		if _, err := r.ReadSlice('\n'); err != nil {
			return err
		}
		unseen++
	}
	comments := make([]byte, l.commentBytes)
	if _, err := io.ReadFull(r, comments); err != nil {
		return err
	}
	unseen += bytes.Count(comments, []byte("\n"))
	guard := &limit.Reader{R: r, Replay: &bytes.Buffer{}}
	separators := &separatorCounter{r: guard, separator: []byte(string(l.separator))}
	table := rows(separators, l.separator, l.lazy)
	for at := 0; ; at++ {
		// Both limits are for one row.
		guard.Left = limit.MaxValue
		separators.count = 0
		begin := table.InputOffset()
		row, err := table.Read()
		written := bytes.Trim(guard.Replay.Next(int(table.InputOffset()-begin)), "\n")
		var line int
		wrong, isWrong := errors.AsType[*csv.ParseError](err)
		switch {
		case isWrong:
			line = unseen + wrong.StartLine
			row = nil
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, limit.ErrLarge):
			return fmt.Errorf("a row has more than %d bytes; a quotation mark may not be closed", limit.MaxValue)
		case err != nil:
			return err
		case at <= l.above || tabular.Filled(tabular.TrimCells(row)) == 0:
			continue
		default:
			line, _ = table.FieldPos(0)
			line += unseen
		}
		switch stray, linesFit := l.hasStrayQuote(written, row); {
		case !stray:
			if !add(row, line) {
				return nil
			}
		case linesFit && at > l.above:
			in.Note("a quotation mark that is not closed, or not doubled, is read as a part of its value")
			for text := range bytes.Lines(written) {
				if cells := l.cellsOf(text); tabular.Filled(cells) > 0 && !add(cells, line) {
					return nil
				}
				line++
			}
		default:
			err := fmt.Errorf("a quotation mark is not closed, or not doubled, so the row goes from line %d to %d",
				line, line+bytes.Count(written, []byte("\n")))
			if !fail(record{line: line, err: err}) {
				return nil
			}
		}
	}
}

// hasStrayQuote reports whether a quotation mark was probably not meant to quote. row is what the CSV reader has made
// of written, or nil if it has failed. linesFit means that each line, taken alone, has a value for each column.
func (l *layout) hasStrayQuote(written []byte, row []string) (stray, linesFit bool) {
	first, rest, spansLines := bytes.Cut(written, []byte("\n"))
	if !spansLines && row != nil && (!l.lazy || len(row) == len(l.names)) {
		return false, false
	}
	top := l.cellsOf(first)
	linesFit = len(top) == len(l.names)
	if !linesFit && row != nil && !l.lazy {
		return false, false
	}
	var lines, wide, alike int // below the first
	for line := range bytes.Lines(rest) {
		if cells := l.cellsOf(line); tabular.Filled(cells) > 0 {
			lines++
			linesFit = linesFit && len(cells) == len(l.names)
			if 2*len(cells) > len(l.names) {
				wide++
			}
			if len(top) == len(l.names) && l.areAlike(top, cells, line) {
				alike++
			}
		}
	}
	isMalformed := row == nil
	if l.lazy && !isMalformed {
		_, err := rows(bytes.NewReader(written), l.separator, false).Read()
		isMalformed = errors.Is(err, csv.ErrQuote)
	}
	// Two stray marks can make valid CSV, which only the likeness of its lines tells from a value of several lines.
	return row == nil || isMalformed && (linesFit || wide > 0) || 2*alike > lines, linesFit
}

// areAlike reports whether a line has the cells of a row like top: as many, and numbers or dates in the same columns.
// Where no column has numbers, it takes three columns to tell a row from a sentence with a comma.
func (l *layout) areAlike(top, cells []string, line []byte) bool {
	isNumber := func(cell string) bool { return tabular.NumberOrDate.MatchString(strings.Trim(cell, `" `)) }
	sameKind := func(a, b string) bool { return a == "" || b == "" || isNumber(a) == isNumber(b) }
	isIndented := top[0] != "" && len(cells) > 0 && cells[0] == "" // as code is, with tabs
	if len(top) < 2 || isIndented || !slices.EqualFunc(top, cells, sameKind) {
		return false
	}
	for i := range top {
		if isNumber(top[i]) && isNumber(cells[i]) {
			return true
		}
	}
	return l.separator == '\t' || len(top) > 2 && !bytes.Contains(line, []byte(string(l.separator)+" "))
}

var quotedCell = regexp.MustCompile(`^ *"((?:[^"]|"")*)"`)

// cellsOf divides one line into cells. Quotation marks count only if they enclose a whole cell.
func (l *layout) cellsOf(line []byte) (cells []string) {
	separator := string(l.separator)
	rest := strings.TrimSuffix(string(line), "\n")
	for more := true; more; {
		var cell string
		if quoted := quotedCell.FindStringSubmatch(rest); quoted != nil {
			if after, _, _ := strings.Cut(rest[len(quoted[0]):], separator); strings.TrimSpace(after) == "" {
				cell = strings.ReplaceAll(quoted[1], `""`, `"`)
				rest = rest[len(quoted[0]):]
			}
		}
		var unquoted string
		unquoted, rest, more = strings.Cut(rest, separator)
		cells = append(cells, cell+unquoted)
	}
	return tabular.TrimCells(cells)
}

var errWideRow = fmt.Errorf("a row has more than %d separators", limit.MaxObjects)

// separatorCounter ends a row with too many values before the CSV reader has them all in memory.
type separatorCounter struct {
	r         io.Reader
	separator []byte
	count     int
}

func (s *separatorCounter) Read(p []byte) (int, error) {
	if s.count > limit.MaxObjects {
		return 0, errWideRow
	}
	n, err := s.r.Read(p)
	s.count += bytes.Count(p[:n], s.separator)
	return n, err
}
