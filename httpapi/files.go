package httpapi

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// maxFileBytes bounds an uploaded file, and also the documents that it yields, which are in memory together.
	maxFileBytes = 64 << 20
	// usualFileBytes is the memory that a file of unknown length gets at first.
	usualFileBytes = 1 << 20
	// maxFileName bounds the name of an uploaded file, like the longest path on Linux.
	maxFileName = 4096
)

// fileMemory returns how much of the memory for bodies all uploads may take together. The rest stays free for other
// requests, which would otherwise fail for as long as a few large files are parsed.
func (o *settings) fileMemory() int64 { return o.BodyMemory / 2 }

// fileLimit returns the largest file that this node accepts. It leaves as much memory for the file's documents.
func (o *settings) fileLimit() int64 { return min(maxFileBytes, o.fileMemory()/2) }

// reserveFileMemory is reserveMemory for uploads.
func (s *service) reserveFileMemory(ctx context.Context, n int64) (free func(), err error) {
	wait, cancel := context.WithTimeout(ctx, s.opts.QueueWait)
	defer cancel()
	if s.files.Acquire(wait, n) != nil {
		return nil, s.noMemory("the memory for uploaded files is used up")
	}
	freeBody, err := s.reserveMemory(ctx, n)
	if err != nil {
		s.files.Release(n)
		return nil, err
	}
	return func() {
		freeBody()
		s.files.Release(n)
	}, nil
}

// checkFileType refuses a form. Otherwise the Content-Type of a file is ignored, because clients rarely know it.
func (x *exchange) checkFileType() error {
	if strings.HasPrefix(x.mediaType(), "multipart/form-data") {
		return apierr.New(wire.CodeUnsupportedType, "Content-Type",
			"the body must be the file itself and not a form; with curl, use --data-binary @FILE instead of -F")
	}
	return nil
}

// defaultTimeout returns the timeout of a request that names none.
func (x *exchange) defaultTimeout() time.Duration {
	if x.route.Body.File {
		return x.s.opts.MaxTimeout
	}
	return x.s.opts.DefaultTimeout
}

// importFile parses the file in the body and stores its documents.
func importFile(c *call) (*reply, error) {
	f, err := c.file()
	if err != nil {
		return nil, err
	}
	result, err := c.write.Upload(c.ctx(), f)
	return &reply{status: http.StatusOK, body: result}, err
}

// file validates the parameters of an upload.
func (c *call) file() (write.File, error) {
	f := write.File{
		Name:       c.params.Get(wire.ParamName),
		Data:       c.body,
		IDPrefix:   c.params.Get(wire.ParamIDPrefix),
		IDField:    c.params.Get(wire.ParamIDField),
		TitleField: c.params.Get(wire.ParamTitleField),
	}
	if f.Name == "" {
		return f, apierr.Param(wire.ParamName, "is missing; the file's name, such as notes.md, tells its format and id")
	}
	if err := snippet.ValidateText(wire.ParamName, f.Name, maxFileName); err != nil {
		return f, apierr.Param(wire.ParamName, "must be UTF-8 of at most %d bytes", maxFileName)
	}
	if fields := c.params.Get(wire.ParamTextFields); fields != "" {
		f.TextFields = strings.Split(fields, ",")
	}
	owner, err := c.owner()
	f.Owner = renderOwner(owner)
	return f, err
}
