package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/parser"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// An upload has two phases. First a child process parses the whole file (this file), so a file that can't be read
// stores nothing. Then its documents are stored in batches (files_store.go).

const (
	// maxFileBytes bounds an uploaded file, and also the documents that it yields, which are in memory together.
	maxFileBytes = 64 << 20
	// usualFileBytes is the memory that a file of unknown length gets at first.
	usualFileBytes = 1 << 20
	// maxFileName bounds the name of an uploaded file, like the longest path on Linux.
	maxFileName = 4096
	// itemOverhead is the memory of a parsed document besides its texts and vectors.
	itemOverhead = 256
	// reserveStep is how much memory is reserved at a time for parsed documents.
	reserveStep = 256 << 10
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
		return badRequest(wire.CodeUnsupportedType, "Content-Type",
			"the body must be the file itself and not a form; with curl, use --data-binary @FILE instead of -F")
	}
	return nil
}

// importFile parses the file in the body and stores its documents.
func importFile(c *call) (*reply, error) {
	u, err := newUpload(c)
	if err != nil {
		return nil, err
	}
	defer u.free()
	if err := u.parse(); err != nil {
		return nil, err
	}
	if err := u.store(); err != nil {
		return nil, err
	}
	if u.result.Documents == 0 {
		return nil, u.nothingStored()
	}
	return &reply{status: http.StatusOK, body: &u.result}, nil
}

// upload is one request to the files route.
type upload struct {
	c     *call
	name  string
	owner *wire.Owner // of documents that name none
	model modelWindow

	items []parser.Item
	// used is the memory of the items, and reserved how much was reserved for them.
	used, reserved int64
	releases       []func()

	// requestHash is that of the whole request; nil without an idempotency key.
	requestHash []byte
	// steps counts the commands that have got their final result, and applied those of them that changed something.
	steps, applied int
	// fresh is set if a step was not a replay.
	fresh  bool
	result wire.FileResult
	// firstQuota has the figures of the first failure, if that is quota_exceeded.
	firstQuota *wire.QuotaViolation
}

// newUpload validates the request's parameters.
func newUpload(c *call) (*upload, error) {
	u := &upload{c: c, name: c.params.Get(wire.ParamName)}
	if u.name == "" {
		return nil, wrongParam(wire.ParamName, "is missing; the file's name, such as notes.md, tells its format and id")
	}
	if err := snippet.ValidateText(wire.ParamName, u.name, maxFileName); err != nil {
		return nil, wrongParam(wire.ParamName, "must be UTF-8 of at most %d bytes", maxFileName)
	}
	owner, err := c.owner()
	if !owner.IsZero() {
		u.owner = &wire.Owner{Type: owner.Type, ID: owner.ID}
	}
	return u, err
}

// free releases the memory of the items.
func (u *upload) free() {
	for _, release := range u.releases {
		release()
	}
}

// parse fills u.items.
func (u *upload) parse() (err error) {
	c := u.c
	if u.model, err = c.s.modelWindow(c.ctx(), c.collection); err != nil {
		return err
	}
	coll, err := c.s.collectionAt(c.ctx(), c.collection, contract.Linearizable)
	if err != nil {
		return &contract.NotAppliedError{Cause: err}
	}
	o := importer.Options{
		Window: u.model.tokens,
		Prefix: c.params.Get(wire.ParamIDPrefix),
		ID:     c.params.Get(wire.ParamIDField),
		Title:  c.params.Get(wire.ParamTitleField),
	}
	o.IDsPerOwner, o.Owner = coll != nil && coll.IDsPerOwner, u.owner
	if fields := c.params.Get(wire.ParamTextFields); fields != "" {
		o.Text = strings.Split(fields, ",")
	}
	u.result.Notes, err = c.s.opts.Parser.File(c.ctx(), u.name, c.body, o, int(c.s.opts.fileLimit()), u.keep)
	return c.s.parserError(err, c.requestID, fmt.Sprintf("the file %.200q can't be imported", u.name))
}

// keep adds an item, within the node's memory for uploads.
func (u *upload) keep(item parser.Item) error {
	u.used += item.Document.Bytes + int64(len(item.Problem)) + itemOverhead
	if limit := u.c.s.opts.fileLimit(); u.used > limit {
		reason := fmt.Sprintf("its documents take more than %d MiB", limit>>20)
		return &parser.InputError{Reason: reason, Limit: true}
	}
	if u.used > u.reserved {
		n := min(u.used+reserveStep, u.c.s.opts.fileLimit()) - u.reserved
		release, err := u.c.s.reserveFileMemory(u.c.ctx(), n)
		if err != nil {
			return err
		}
		u.reserved, u.releases = u.reserved+n, append(u.releases, release)
	}
	u.items = append(u.items, item)
	return nil
}

// parserError translates an error of package parser. what says which input failed.
func (s *service) parserError(err error, requestID, what string) error {
	input, wrong := errors.AsType[*parser.InputError](err)
	switch {
	case err == nil:
		return nil
	case wrong && input.Limit:
		return badRequest(wire.CodeLimitExceeded, "", "%s: %s; send smaller parts, or use snipctl import", what, input)
	case wrong:
		if input.Crash != "" {
			s.log.Warn("the parser crashed", "request_id", requestID, "stderr", input.Crash)
		}
		return badRequest(wire.CodeInvalidFile, "", "%s: %.*s", what, maxFailureDetail, input)
	case errors.Is(err, parser.ErrNoMemory):
		return s.noMemory("the node has too little free memory to parse a file or a long text")
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return contract.ErrExpired
	}
	return &contract.NotAppliedError{Cause: err}
}

// nothingStored returns the error for a file of which no document was stored.
func (u *upload) nothingStored() error {
	if u.result.Failed == 0 {
		why := strings.Join(append([]string{"it has no documents"}, u.result.Notes...), "; ")
		return badRequest(wire.CodeInvalidFile, "", "the file %.200q can't be imported: %s", u.name, why)
	}
	first := u.result.Failures[0]
	what := fmt.Sprintf("no document of the file %.200q was stored (%d refused); %s: %s",
		u.name, u.result.Failed, cmp.Or(first.ID, fmt.Sprint("number ", first.Number)), first.Detail)
	if u.applied > 0 { // the beginning of a large document
		return &contract.OutcomeUnknownError{Cause: errors.New(what), Detail: what}
	}
	return &requestError{code: first.Code, detail: what, quota: u.firstQuota}
}

// defaultTimeout returns the timeout of a request that names none.
func (x *exchange) defaultTimeout() time.Duration {
	if x.route.Body.File {
		return x.s.opts.MaxTimeout
	}
	return x.s.opts.DefaultTimeout
}
