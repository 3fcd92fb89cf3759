package wire

import (
	"bufio"
	"errors"
)

// ErrLineTooLong is the error of a line of NDJSON that is longer than the reader's limit.
var ErrLineTooLong = errors.New("the line is too long")

// ReadLine reads one line of an import, or of its response, with its newline if it has one.
// The last line comes together with io.EOF.
func ReadLine(r *bufio.Reader, limit int) ([]byte, error) {
	var line []byte
	for {
		piece, err := r.ReadSlice('\n')
		if len(line)+len(piece) > limit {
			return nil, ErrLineTooLong
		}
		line = append(line, piece...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
	}
}
