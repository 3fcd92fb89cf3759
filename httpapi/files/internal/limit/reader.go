package limit

import (
	"bytes"
	"errors"
	"io"
)

// ErrLarge is returned when a single value exceeds its size limit.
var ErrLarge = errors.New("it is too large for a document")

// Reader limits the bytes read for one value, because the decoder keeps the whole value in memory. If Replay is
// not nil, the bytes are also copied to it, so that they can be parsed again.
type Reader struct {
	R      io.Reader
	Left   int
	Replay *bytes.Buffer
}

func (b *Reader) Read(p []byte) (int, error) {
	if b.Left <= 0 {
		return 0, ErrLarge
	}
	n, err := b.R.Read(p[:min(len(p), b.Left)])
	b.Left -= n
	if b.Replay != nil {
		b.Replay.Write(p[:n])
	}
	return n, err
}
