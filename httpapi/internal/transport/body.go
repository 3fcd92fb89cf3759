package transport

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"net/http"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Body is a request's body in memory.
type Body struct {
	Bytes []byte
	// Free gives the memory back.
	Free func()
	// Received is how much was read. After an error, only this field is set.
	Received int64
}

// ReadBody reads a whole body of at most limit bytes, into memory that it gets from reserveMemory. A body of unknown
// length gets usual bytes at first, or limit if usual is 0.
func ReadBody(
	w http.ResponseWriter, r *http.Request, limit, usual int64, reserveMemory func(n int64) (free func(), err error),
) (Body, error) {
	length := r.ContentLength
	if length > limit {
		return Body{}, bodyTooLarge(limit)
	}
	reserve := length
	if reserve < 0 { // unknown until it has been read
		reserve = min(cmp.Or(usual, limit), limit)
	}
	free, err := reserveMemory(reserve)
	if err != nil {
		return Body{}, err
	}
	var buf bytes.Buffer
	if length > 0 {
		buf.Grow(int(length) + bytes.MinRead)
	}
	source := http.MaxBytesReader(w, r.Body, limit)
	// One byte beyond the reservation shows whether a body of unknown length needs more memory.
	_, err = buf.ReadFrom(io.LimitReader(source, reserve+1))
	if err == nil && int64(buf.Len()) > reserve { // longer than usual
		var freeRest func()
		freeRest, err = reserveMemory(limit - reserve)
		if err == nil {
			freeFirst := free
			free = func() {
				freeFirst()
				freeRest()
			}
			_, err = buf.ReadFrom(source)
		}
	}
	switch _, tooLarge := errors.AsType[*http.MaxBytesError](err); {
	case err == nil:
		return Body{Bytes: buf.Bytes(), Free: free, Received: int64(buf.Len())}, nil
	case tooLarge:
		err = bodyTooLarge(limit)
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = apierr.New(wire.CodeInvalidJSON, "", "the body ended before its Content-Length")
	}
	free()
	return Body{Received: int64(buf.Len())}, err
}

func bodyTooLarge(limit int64) error {
	return apierr.New(wire.CodeBodyTooLarge, "", "the body may have at most %d bytes on this route", limit)
}

// RefuseBody returns an error if a route that takes no body gets one. Ignoring it would hide the client's mistake.
func RefuseBody(w http.ResponseWriter, r *http.Request) error {
	if r.ContentLength == 0 || r.Body == nil {
		return nil
	}
	var one [1]byte
	n, err := io.ReadFull(r.Body, one[:])
	if n > 0 {
		EndConnection(w, r)
		return apierr.New(wire.CodeInvalidJSON, "", "this route takes no body")
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return apierr.New(wire.CodeInvalidJSON, "", "the body can't be read")
	}
	return nil
}
