package textenc

import (
	"bytes"
	"io"
	"strings"
)

// WithUnixLineEnds is UnixLineEnds for a stream.
func WithUnixLineEnds(r io.Reader) io.Reader { return &lineEndReader{r: r} }

type lineEndReader struct {
	r       io.Reader
	afterCR bool // the last byte was a carriage return
}

func (l *lineEndReader) Read(b []byte) (int, error) {
	for {
		n, err := l.r.Read(b)
		needsChange := l.afterCR || bytes.IndexByte(b[:n], '\r') >= 0
		if n > 0 && needsChange {
			out := b[:0]
			for _, c := range b[:n] {
				endsCRLF := l.afterCR && c == '\n'
				l.afterCR = c == '\r'
				switch {
				case endsCRLF: // the carriage return has already become a line feed
				case l.afterCR:
					out = append(out, '\n')
				default:
					out = append(out, c)
				}
			}
			n = len(out)
		}
		// If nothing is left, as when the only byte ended a CR LF, read on: io.Reader discourages returning 0, nil.
		if n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
	}
}

// LineBreaks counts the line ends of Unix, Windows and old Macs.
func LineBreaks(text string) int {
	return strings.Count(text, "\n") + strings.Count(text, "\r") - strings.Count(text, "\r\n")
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// UnixLineEnds converts the line ends of Windows and old Macs.
func UnixLineEnds(text string) string { return lineEnds.Replace(text) }
