package httpapi

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// usualFileBytes is the memory that a file of unknown length gets at first.
	usualFileBytes = 1 << 20
	// maxFileName bounds the name of an uploaded file, like the longest path on Linux.
	maxFileName = 4096
)

// checkFileType refuses a form. Otherwise the Content-Type of a file is ignored, because clients rarely know it.
func (x *exchange) checkFileType() error {
	if strings.HasPrefix(x.mediaType(), "multipart/form-data") {
		return apierr.New(wire.CodeUnsupportedType, "Content-Type",
			"the body must be the file itself and not a form; with curl, use --data-binary @FILE instead of -F")
	}
	return nil
}

// defaultTimeout returns the timeout of a request that names none. A file or a large document gets the longest, and so
// do the APIs of other products, whose requests have no pages.
func (x *exchange) defaultTimeout() time.Duration {
	largeDocument := x.route.Body.Max > maxCommandBody && x.g.Request.ContentLength > snippet.MaxCommandBytes
	if x.route.Body.File || largeDocument || x.route.API != apiOwn {
		return x.maxTimeout()
	}
	return x.s.opts.DefaultTimeout
}

// importFile parses the file in the body and stores its documents.
func importFile(c *call) (*reply, error) {
	f, err := c.file()
	if err != nil {
		return nil, err
	}
	if len(f.Data) == 0 { // only with in_folder; otherwise missingBody has refused it
		skipped := &wire.FileResult{IDs: []string{}, Notes: []string{"the file is empty"}}
		return &reply{status: http.StatusOK, body: skipped}, nil
	}
	result, err := c.write.Upload(c.ctx(), f)
	return &reply{status: http.StatusOK, body: result}, err
}

// file validates the parameters of an upload.
func (c *call) file() (write.File, error) {
	f := write.File{
		Name:        c.params.Get(wire.ParamName),
		Data:        c.body,
		IDPrefix:    c.params.Get(wire.ParamIDPrefix),
		IDField:     c.params.Get(wire.ParamIDField),
		TitleField:  c.params.Get(wire.ParamTitleField),
		VectorField: c.params.Get(wire.ParamVectorField),
		OwnerField:  c.params.Get(wire.ParamOwnerField),
		Dates:       c.params.Get(wire.ParamDates),
		Decimals:    c.params.Get(wire.ParamDecimals),
		Sync:        c.query.sync,
		InFolder:    c.query.inFolder,
		AllIDs:      c.query.allIDs,
	}
	if f.Name == "" {
		return f, apierr.Param(wire.ParamName, "is missing; the file's name, such as notes.md, tells its format and id")
	}
	if err := snippet.ValidateText(wire.ParamName, f.Name, maxFileName); err != nil {
		return f, apierr.Param(wire.ParamName, "must be UTF-8 of at most %d bytes", maxFileName)
	}
	if !slices.Contains([]string{"", importer.DayFirst, importer.MonthFirst, importer.AsText}, f.Dates) {
		return f, apierr.Param(wire.ParamDates, "must be day-first, month-first or text")
	}
	if !slices.Contains([]string{"", importer.Point, importer.Comma, importer.AsText}, f.Decimals) {
		return f, apierr.Param(wire.ParamDecimals, "must be point, comma or text")
	}
	if fields := c.params.Get(wire.ParamTextFields); fields != "" {
		f.TextFields = strings.Split(fields, ",")
	}
	owner, err := c.owner()
	f.Owner = renderOwner(owner)
	return f, err
}
