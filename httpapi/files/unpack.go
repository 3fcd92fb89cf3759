package files

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
)

// maxCompressions is how many layers of compression are removed.
const maxCompressions = 3

// maxWindow bounds the history that a decompressor keeps, in bytes.
const maxWindow = 128 << 20

// compression is a format of compressed files.
type compression struct {
	name       string
	extensions []string
	begins     func(head []byte) bool
	open       func(*bufio.Reader) (io.Reader, error)
}

func begins(with string) func([]byte) bool {
	return func(head []byte) bool { return bytes.HasPrefix(head, []byte(with)) }
}

var compressions = []compression{
	{"gzip", []string{".gz", ".tgz"}, begins("\x1f\x8b\x08"),
		func(r *bufio.Reader) (io.Reader, error) { return gzip.NewReader(r) }},
	{"zstd", []string{".zst", ".zstd", ".tzst"}, begins("\x28\xb5\x2f\xfd"),
		func(r *bufio.Reader) (io.Reader, error) {
			return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
		}},
	// "BZh" might begin a text, so the magic of the first block must follow it, after the digit for the block size.
	{"bzip2", []string{".bz2", ".tbz2"},
		func(head []byte) bool { return len(head) == 10 && string(head[:3])+string(head[4:]) == "BZh1AY&SY" },
		func(r *bufio.Reader) (io.Reader, error) { return bzip2.NewReader(r), nil }},
	{"xz", []string{".xz", ".txz"}, begins("\xfd7zXZ\x00"), openXZ},
}

// openXZ refuses a dictionary above maxWindow, which the library would allocate at once. Only the header of the first
// block is examined: it follows the 12 bytes of the stream's header, and has the size after the id of the LZMA2 filter.
func openXZ(r *bufio.Reader) (io.Reader, error) {
	const streamHeader, lzma2 = 12, "\x21\x01"
	if head, _ := r.Peek(streamHeader + 32); len(head) > streamHeader {
		block := head[streamHeader:]
		block = block[:min(len(block), 4*int(block[0]))] // without its checksum
		if at := bytes.LastIndex(block, []byte(lzma2)); at >= 0 && at+len(lzma2) < len(block) {
			code := block[at+len(lzma2)] & 0x3f
			size := int64(2|code&1) << (code/2 + 11) // a mantissa of 2 or 3, and an exponent
			if size > maxWindow {
				return nil, fmt.Errorf("its dictionary has more than %d MiB; unpack it first", maxWindow>>20)
			}
		}
	}
	return xz.NewReader(r)
}

// unpack replaces in.raw with a decompressing reader if the file is compressed, which it detects by magic bytes and not
// by name. release frees the decompressors.
func (in *input) unpack() (release func(), err error) {
	var opened []io.Reader
	release = func() {
		for _, r := range opened {
			if decoder, ok := r.(*zstd.Decoder); ok {
				decoder.Close()
			}
		}
	}
	for range maxCompressions {
		head, _ := in.raw.Peek(10) // an error comes again with the next read
		at := slices.IndexFunc(compressions, func(c compression) bool { return c.begins(head) })
		if at < 0 {
			break
		}
		c := &compressions[at]
		r, err := c.open(in.raw)
		if err != nil {
			return release, fmt.Errorf("unpack %s: %w", c.name, err)
		}
		opened = append(opened, r)
		in.pack = c.name
		in.raw = bufio.NewReaderSize(in.unpacked.Limit(&decompressor{r, c.name}), headBytes)
		for _, extension := range c.extensions {
			if n := len(in.path) - len(extension); n > 0 && strings.EqualFold(in.path[n:], extension) {
				in.path = in.path[:n]
			}
		}
	}
	return release, nil
}

// unpackedNames returns the names that unpack may give to a file: its own, and then without one more extension of a
// compression each.
func unpackedNames(name string) []string {
	names := []string{name}
	for range maxCompressions {
		hasExtension := func(c compression) bool { return slices.Contains(c.extensions, extension(name)) }
		if !slices.ContainsFunc(compressions, hasExtension) {
			break
		}
		name = strings.TrimSuffix(name, path.Ext(name))
		names = append(names, name)
	}
	return names
}

// decompressor adds the name of the compression format to read errors.
type decompressor struct {
	io.Reader
	name string
}

func (p *decompressor) Read(b []byte) (int, error) {
	n, err := p.Reader.Read(b)
	isEnd := err == io.EOF //nolint:errorlint // readers return io.EOF itself
	if err != nil && !isEnd && !errors.Is(err, limit.ErrUnpacked) {
		err = fmt.Errorf("the %s data is damaged or incomplete: %w", p.name, err)
	}
	return n, err
}
