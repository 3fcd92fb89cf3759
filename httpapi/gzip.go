package httpapi

import (
	"bytes"
	"errors"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// gzipFrom is the length from which responses are compressed for clients that accept
// gzip. Most clients do by default, even in the same rack, where CPU time costs more
// than bytes.
const gzipFrom = 64 << 10

// unpack decompresses the body for the rest of the server: limits, the hash of an
// idempotent request and the leader are about the plain body.
func (x *exchange) unpack() error {
	coding := strings.ToLower(x.g.GetHeader("Content-Encoding"))
	if coding == "" || coding == "identity" || x.g.Request.ContentLength == 0 {
		return nil
	}
	if coding != "gzip" && coding != "x-gzip" {
		x.g.Writer.Header().Set("Accept-Encoding", "gzip")
		return apierr.New(wire.CodeUnsupportedType, "Content-Encoding",
			"the Content-Encoding is %.100q; send the body with gzip, or uncompressed", coding)
	}
	// A copy, because net/http still needs the body of its own request.
	r := x.g.Request.WithContext(x.ctx())
	r.Body, r.ContentLength = &gzipBody{packed: r.Body}, -1
	x.g.Request = r
	return nil
}

// gzipBody decompresses a body while it is read.
type gzipBody struct {
	packed   io.ReadCloser
	unpacked *gzip.Reader
}

func (b *gzipBody) Read(p []byte) (n int, err error) {
	if b.unpacked == nil {
		if b.unpacked, err = gzip.NewReader(b.packed); err != nil {
			b.unpacked = nil
			return 0, gzipError(err)
		}
	}
	n, err = b.unpacked.Read(p)
	return n, gzipError(err)
}

func (b *gzipBody) Close() error { return b.packed.Close() }

// gzipError separates wrong bytes from a broken connection.
func gzipError(err error) error {
	var network net.Error
	if err == nil || errors.Is(err, io.EOF) || errors.As(err, &network) {
		return err
	}
	return apierr.New(wire.CodeInvalidJSON, "", "the body can't be decompressed: %v", err)
}

// takesGzip reports whether the client accepts a compressed response.
func (c *call) takesGzip() bool {
	for coding := range strings.SplitSeq(c.g.GetHeader("Accept-Encoding"), ",") {
		name, quality, _ := strings.Cut(coding, ";")
		if strings.EqualFold(strings.TrimSpace(name), "gzip") {
			_, value, _ := strings.Cut(quality, "=")
			q, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
			return err != nil || q > 0
		}
	}
	return false
}

// packs reports whether a response of that type and length is compressed, and sets the
// header for it. Vectors as base64 hardly get shorter.
func (c *call) packs(contentType string, length int) bool {
	if length < gzipFrom || contentType != wire.TypeJSON || c.query.vectors == vectorsAsBase64 || !c.takesGzip() {
		return false
	}
	h := c.g.Writer.Header()
	h.Set("Content-Encoding", "gzip")
	if tag := h.Get("ETag"); tag != "" {
		h.Set("ETag", packedTag(tag))
	}
	return true
}

// packedTag returns the entity tag of a compressed response. Other bytes need another
// tag (RFC 9110, 8.8.3.3), even for the same revision.
func packedTag(tag string) string { return strings.TrimSuffix(tag, `"`) + `-gzip"` }

// packers are reused: making one costs more than compressing a response.
var packers = sync.Pool{New: func() any {
	packer, err := gzip.NewWriterLevel(io.Discard, gzip.BestSpeed)
	if err != nil {
		panic(err) // the level is valid
	}
	return packer
}}

// pack compresses a body.
func pack(body []byte) []byte {
	out := bytes.NewBuffer(make([]byte, 0, len(body)/2))
	packer := packers.Get().(*gzip.Writer)
	defer packers.Put(packer)
	packer.Reset(out)
	_, _ = packer.Write(body) // a buffer takes everything
	_ = packer.Close()
	return out.Bytes()
}
