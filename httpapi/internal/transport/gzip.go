package transport

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// GzipFrom is the length from which responses are compressed for clients that accept
// gzip. Most clients do by default, even in the same rack, where CPU time costs more
// than bytes.
const GzipFrom = 64 << 10

// Unpack returns the request with a body that is decompressed as it is read. So limits and the idempotency hash apply
// to the plain body.
func Unpack(w http.ResponseWriter, r *http.Request) (*http.Request, error) {
	coding := strings.ToLower(r.Header.Get("Content-Encoding"))
	if coding == "" || coding == "identity" || r.ContentLength == 0 {
		return r, nil
	}
	if coding != "gzip" && coding != "x-gzip" {
		w.Header().Set("Accept-Encoding", "gzip")
		return r, apierr.New(wire.CodeUnsupportedType, "Content-Encoding",
			"the Content-Encoding is %.100q; send the body with gzip, or uncompressed", coding)
	}
	// A copy, because net/http still needs the body of its own request.
	r = r.WithContext(r.Context())
	r.Body = &gzipBody{packed: r.Body}
	r.ContentLength = -1 // the plain length is unknown
	return r, nil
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
func takesGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		name, quality, _ := strings.Cut(coding, ";")
		if strings.EqualFold(strings.TrimSpace(name), "gzip") {
			_, value, _ := strings.Cut(quality, "=")
			q, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
			return err != nil || q > 0
		}
	}
	return false
}

// Packs reports whether a response of that type and length is compressed, and sets the
// header for it.
func Packs(w http.ResponseWriter, r *http.Request, contentType string, length int) bool {
	if length < GzipFrom || contentType != wire.TypeJSON || !takesGzip(r) {
		return false
	}
	h := w.Header()
	h.Set("Content-Encoding", "gzip")
	if tag := h.Get("ETag"); tag != "" {
		h.Set("ETag", PackedTag(tag))
	}
	return true
}

// PackedTag returns the entity tag of a compressed response. Other bytes need another
// tag (RFC 9110, 8.8.3.3), even for the same revision.
func PackedTag(tag string) string { return strings.TrimSuffix(tag, `"`) + `-gzip"` }

// packers are reused: making one costs more than compressing a response.
var packers = sync.Pool{New: func() any {
	packer, _ := gzip.NewWriterLevel(io.Discard, gzip.BestSpeed) // the level is valid
	return packer
}}

// Pack compresses a body.
func Pack(body []byte) []byte {
	out := bytes.NewBuffer(make([]byte, 0, len(body)/2))
	packer := PackStream(out)
	_, _ = packer.Write(body) // a buffer takes everything
	_ = packer.Close()
	return out.Bytes()
}

// PackStream returns a writer that compresses into w. Close ends the stream, and must be called at most once.
func PackStream(w io.Writer) io.WriteCloser {
	packer := packers.Get().(*gzip.Writer)
	packer.Reset(w)
	return pooledPacker{packer}
}

type pooledPacker struct{ *gzip.Writer }

func (p pooledPacker) Close() error {
	defer packers.Put(p.Writer)
	return p.Writer.Close()
}
