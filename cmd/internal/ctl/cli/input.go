package cli

import (
	"fmt"
	"io"
	"os"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/files"
)

// maxInput limits the input of one request. The server accepts no larger ones.
const maxInput = 64 << 20

// Input reads a file, or standard input if name is "" or "-". A byte order mark is removed, and UTF-16 with one
// converted, so that JSON is recognized.
func (s *Session) Input(name string) ([]byte, error) {
	var in io.Reader
	if name == "" || name == "-" {
		in = s.StandardInput()
	} else {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	in = files.UTF8(in)
	text, err := io.ReadAll(io.LimitReader(in, maxInput+1))
	if err != nil {
		return nil, fmt.Errorf("read the input: %w", err)
	}
	if len(text) > maxInput {
		return nil, fmt.Errorf("the input has more than %d bytes", maxInput)
	}
	return text, nil
}

// StandardInput returns standard input. If that is a terminal, the user may not know that snipctl waits for text.
func (s *Session) StandardInput() io.Reader {
	if display.IsTerminal(s.Stdin) {
		fmt.Fprintln(s.Stderr, "type the text, and end it with Ctrl-D on a line of its own:")
	}
	return s.Stdin
}
