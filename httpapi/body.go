package httpapi

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// readBody reads the whole body into c.body, within the route's limit and the
// node's memory for bodies. It reads once, however often it is called.
func (x *exchange) readBody() error {
	if x.freeBody != nil {
		return nil
	}
	limit := x.route.Body.Max
	if limit == 0 {
		return x.refuseBody()
	}
	if x.route.Body.File {
		limit = x.s.opts.fileLimit()
	}
	length := x.g.Request.ContentLength
	if length > limit {
		return bodyTooLarge(limit)
	}
	if length == 0 {
		return x.missingBody()
	}
	reserve := length
	if reserve < 0 { // unknown until it has been read
		reserve = min(cmp.Or(x.route.Body.Usual, limit), limit)
	}
	free, err := x.reserveMemory(reserve)
	if err != nil {
		return err
	}
	var buf bytes.Buffer
	if length > 0 {
		buf.Grow(int(length) + bytes.MinRead)
	}
	source := http.MaxBytesReader(x.g.Writer, x.g.Request.Body, limit)
	_, err = buf.ReadFrom(io.LimitReader(source, reserve+1))
	if err == nil && int64(buf.Len()) > reserve { // longer than usual
		var freeRest func()
		if freeRest, err = x.reserveMemory(limit - reserve); err == nil {
			freeFirst := free
			free = func() { freeFirst(); freeRest() }
			_, err = buf.ReadFrom(source)
		}
	}
	n := int64(buf.Len())
	x.received += n
	x.bodyRead = err == nil
	switch _, tooLarge := errors.AsType[*http.MaxBytesError](err); {
	case tooLarge:
		err = bodyTooLarge(limit)
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = apierr.New(wire.CodeInvalidJSON, "", "the body ended before its Content-Length")
	case err == nil && n == 0:
		err = x.missingBody()
	}
	if err != nil {
		free()
		return err
	}
	x.body, x.freeBody = buf.Bytes(), free
	return nil
}

func bodyTooLarge(limit int64) error {
	return apierr.New(wire.CodeBodyTooLarge, "", "the body may have at most %d bytes on this route", limit)
}

func (x *exchange) missingBody() error {
	if x.route.Body.Optional {
		return nil
	}
	if x.route.Body.File {
		return apierr.New(wire.CodeInvalidFile, "", "the file is empty")
	}
	return apierr.New(wire.CodeInvalidJSON, "", "the body is empty; this route takes %s", x.route.Body.Types[0])
}

// refuseBody returns an error if a route that takes no body gets one. Ignoring it would hide the client's mistake.
func (x *exchange) refuseBody() error {
	if x.g.Request.ContentLength == 0 || x.g.Request.Body == nil {
		return nil
	}
	var one [1]byte
	n, err := io.ReadFull(x.g.Request.Body, one[:])
	if n > 0 {
		x.endConnection()
		return apierr.New(wire.CodeInvalidJSON, "", "this route takes no body")
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return apierr.New(wire.CodeInvalidJSON, "", "the body can't be read")
	}
	return nil
}

// checkContentType checks that the route accepts the body's media type.
func (x *exchange) checkContentType() error {
	if x.route.Body.File {
		return x.checkFileType()
	}
	types := x.route.Body.Types
	if len(types) == 0 || x.route.Body.Optional && x.g.Request.ContentLength == 0 {
		return nil
	}
	text := x.g.GetHeader("Content-Type")
	media, params, err := mime.ParseMediaType(text)
	charset := strings.ToLower(params["charset"])
	if err != nil || !slices.Contains(types, media) || charset != "" && charset != "utf-8" {
		return apierr.New(wire.CodeUnsupportedType, "Content-Type",
			"the Content-Type is %.100q; this route takes %s", text, strings.Join(types, " or "))
	}
	return nil
}
