package httpapi

import (
	"errors"
	"fmt"
	"mime"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/facts"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The maximum lengths of the lists in request bodies. Decoding stops at a list that is too long.
var (
	writeLists = []jsonbody.Limit{
		{Name: "operations", Max: snippet.MaxBatch},
		{Name: "snippets", Max: snippet.MaxSnippets, Code: wire.CodeLimitExceeded},
		{Name: "content", Max: snippet.MaxSnippets, Code: wire.CodeLimitExceeded},
		{Name: "embeddings", Max: snippet.MaxSnippets},
	}
	searchLists = []jsonbody.Limit{
		ownerList,
		{Name: "ids", Max: snippet.MaxSearchIDs},
	}
	ownerList = jsonbody.Limit{Name: "owners", Max: snippet.MaxSearchOwners}
	idList    = jsonbody.Limit{Name: "ids", Max: snippet.MaxPage}
	factLists = []jsonbody.Limit{
		idList, ownerList, {Name: "tags", Max: facts.MaxTags}, {Name: "replaces", Max: facts.MaxReplaces},
		{Name: "must_keep", Max: snippet.MaxPage},
	}
)

// readBody reads the whole body into c.body, within the route's limit and the
// node's memory for bodies. It reads once, however often it is called.
func (x *exchange) readBody() error {
	if x.freeBody != nil {
		return nil
	}
	limit := x.route.Body.Max
	if limit == 0 {
		err := transport.RefuseBody(x.g.Writer, x.g.Request)
		x.bodyRead = err == nil
		return err
	}
	if x.route.Body.File {
		limit = x.s.memory.FileLimit()
	} else if limit > maxCommandBody { // a document may be as large as a file, which depends on the node's memory
		limit = max(maxCommandBody, x.s.memory.FileLimit())
	}
	if x.g.Request.ContentLength == 0 {
		return x.missingBody()
	}
	got, err := transport.ReadBody(x.g.Writer, x.g.Request, limit, x.route.Body.Usual, x.reserveMemory)
	x.received += got.Received
	x.bodyRead = err == nil
	if e, ok := errors.AsType[*apierr.Error](err); ok && e.Code == wire.CodeBodyTooLarge {
		e.Detail += adviceOnSize(limit, x.route)
	}
	if err != nil {
		return err
	}
	if len(got.Bytes) == 0 { // a body of unknown length has turned out to be empty
		if err := x.missingBody(); err != nil {
			got.Free()
			return err
		}
	}
	x.account.Credit(got.Received)
	x.body = got.Bytes
	x.freeBody = got.Free
	return nil
}

func (x *exchange) missingBody() error {
	if x.route.Body.Optional || x.flag(wire.ParamInFolder) { // an empty file of a folder is skipped: see importFile
		return nil
	}
	if x.route.Body.File {
		return apierr.New(wire.CodeInvalidFile, "", "the file is empty")
	}
	return apierr.New(wire.CodeInvalidJSON, "", "the body is empty; this route takes %s", x.route.Body.Types[0])
}

// checkContentType checks that the route accepts the body's media type.
func (x *exchange) checkContentType() error {
	if x.route.Body.File {
		return x.checkFileType()
	}
	// Qdrant reads any body as JSON, and curl -d calls it a form. Sites.Check has refused the forms of other web sites.
	if x.route.API == apiQdrant {
		return nil
	}
	types := x.route.Body.Types
	omitted := x.route.Body.Optional && x.g.Request.ContentLength == 0
	if len(types) == 0 || omitted {
		return nil
	}
	text := x.g.GetHeader("Content-Type")
	media, params, err := mime.ParseMediaType(text)
	charset := strings.ToLower(params["charset"])
	isUTF8 := charset == "" || charset == "utf-8"
	if err != nil || !slices.Contains(types, media) || !isUTF8 {
		return apierr.New(wire.CodeUnsupportedType, "Content-Type",
			"the Content-Type is %.100q; this route takes %s", text, strings.Join(types, " or "))
	}
	return nil
}

// adviceOnSize says what to do about a body above this node's limit for a route.
func adviceOnSize(limit int64, r *route) string {
	less, parts := "or send less", "divide the data, or append the rest of a document"
	if r.syncs() {
		less, parts = folderAdvice, folderAdvice
	}
	if limit < r.Body.Max {
		return fmt.Sprintf("; a node takes a 64th of its memory, up to %d MiB, so raise --memory-limit, %s",
			r.Body.Max>>20, less)
	}
	return "; no setting raises that, so " + parts
}
