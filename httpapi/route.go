package httpapi

import (
	"net/http"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// route is a row of the table in routes.go. Everything that can be checked without the body is
// checked by these fields before Serve is called.
type route struct {
	Method string
	Path   string
	API    api
	Kind   kind
	Class  class
	Role   role // that the caller needs
	// Whole routes can't be used with a token for some collections or one owner.
	Whole bool
	// Serve validates the request, calls the backend and returns the reply. With an error, the reply is ignored.
	Serve func(c *call) (*reply, error)
	// Stream is Serve for byStream: it reads the body itself.
	Stream func(x *exchange) (*reply, error)
	// Poll replaces Serve for a long-polling read. It acquires its own permit, and doesn't hold it while waiting.
	Poll func(x *exchange) (*reply, error)
	// Read is the same for reads of one state, which has the consistency that the client asked for.
	Read func(c *call, v View) (*reply, error)
	Body body
	// Params are the query parameters, without those that all routes of the kind have. A name that
	// ends in "." is a prefix.
	Params []string
	// BodyForm is set if the route is the body form of another route.
	BodyForm *bodyForm

	// Conditional writes accept If-Match and If-None-Match.
	Conditional bool
	// Creates: if the document exists, the response is 409 instead of 412.
	Creates bool
	// Endless routes have no time limit for the response, only for reaching the requested consistency.
	Endless bool
	// Collection is set if the path does not contain the collection.
	Collection string
}

// api says whose forms a route has for its parameters and errors.
type api int

const (
	apiOwn api = iota
	apiQdrant
	apiOpenAI
)

// kind is how a request is served. Every node accepts requests of every kind.
type kind int

const (
	// onThisNode is a request about the node that receives it.
	onThisNode kind = iota
	// onAnyNode is a read at the consistency that the client asks for.
	onAnyNode
	// byProposal is a write of one command, or of several that each have an idempotency key (an upload).
	byProposal
	// bySteps is a write of several steps, which idempotency keys don't cover.
	bySteps
	// byStream is a write of many commands. The response begins while the body is still being read.
	byStream
)

// class groups requests that share a limit for concurrent requests.
type class string

const (
	classRead   class = "read"
	classWrite  class = "write"
	classBulk   class = "bulk"
	classFeed   class = "feed"
	classEmbed  class = "embed"
	classAdmin  class = "admin"
	classHealth class = "health" // has no limit: probes and metrics must always work
)

// role is what a caller may do. Each role includes the ones below it.
type role int

const (
	roleAdmin role = iota // the zero value, so that a new route is for administrators by default
	roleWrite
	roleRead
	roleNone // needs no token
)

// writes reports whether the response to a failed request has an outcome.
func (r *route) writes() bool { return r.Kind >= byProposal }

// mayOnlyDelete reports whether the request may only free space. For a batch that is unknown until
// its body is parsed.
func (r *route) mayOnlyDelete() bool {
	return r.Method == http.MethodDelete || r.BodyForm == deleteForm || strings.HasSuffix(r.Path, "/batch") ||
		strings.HasSuffix(r.Path, "/points/delete") || r.forgets() || r.syncs()
}

func (r *route) syncs() bool { return strings.HasSuffix(r.Path, "/sync") }

func (r *route) forgets() bool { return strings.HasSuffix(r.Path, "/forget") }

// body describes the body of a route's requests. The zero value means that there is none.
type body struct {
	Types []string // media types
	Max   int64    // bytes
	// Usual is the memory that a body of unknown length gets at first; 0: Max.
	Usual    int64
	Optional bool
	// File is set for an uploaded file. It may have any media type, and has limits of its own (files.go).
	File bool
}

var (
	smallJSON    = body{Types: []string{wire.TypeJSON}, Max: maxAdminBody}
	optionalJSON = body{Types: []string{wire.TypeJSON}, Max: maxAdminBody, Optional: true}
	commandJSON  = body{Types: []string{wire.TypeJSON}, Max: maxCommandBody}
	documentJSON = body{Types: []string{wire.TypeJSON}, Max: transport.MaxFileBytes, Usual: maxCommandBody}
	searchJSON   = body{Types: []string{wire.TypeJSON}, Max: maxSearchBody, Usual: usualSearchBody}
	jsonOrVector = body{Types: []string{wire.TypeJSON, wire.TypeVector}, Max: maxCommandBody}
	importLines  = body{Types: []string{wire.TypeNDJSON}, Max: maxImportLine}
	fileBody     = body{Types: []string{wire.TypeFile}, Max: transport.MaxFileBytes, Usual: usualFileBytes, File: true}
)

var (
	// filterParams select documents (see call.filter).
	filterParams = []string{
		wire.ParamOwnerType, wire.ParamOwnerID, wire.ParamFilter, wire.ParamMetadataPrefix,
		wire.ParamUpdatedSince, wire.ParamUpdatedBefore, wire.ParamCreatedSince, wire.ParamCreatedBefore,
	}
	pageParams   = []string{wire.ParamLimit, wire.ParamCursor}
	vectorParams = []string{wire.ParamWithEmbeddings}
	// waitParams are those of writes with texts.
	waitParams   = []string{wire.ParamWait}
	deleteParams = append([]string{wire.ParamID}, filterParams...)
	countParams  = append([]string{wire.ParamGroupBy, wire.ParamByOwner, wire.ParamLimit}, filterParams...)
	listParams   = append([]string{
		wire.ParamID, wire.ParamLimit, wire.ParamCursor, wire.ParamOrder, wire.ParamOrderBy,
		wire.ParamWithSnippets, wire.ParamWithEmbeddings, wire.ParamWithSavedAt, wire.ParamPartial,
	}, filterParams...)
	snippetParams = []string{wire.ParamWithEmbeddings, wire.ParamLimit, wire.ParamCursor}
	exportParams  = append([]string{
		wire.ParamAfter, wire.ParamAfterOwnerType, wire.ParamAfterOwnerID, wire.ParamPartial, wire.ParamWithSavedAt,
	}, filterParams...)
	importParams = []string{wire.ParamStopOnError, wire.ParamResults, wire.ParamWait}
	// syncParams are those that the uploads of a folder have in common.
	syncParams = []string{
		wire.ParamSource, wire.ParamOwnerType, wire.ParamOwnerID, wire.ParamIDPrefix, wire.ParamEncoding,
		wire.ParamMetadata, wire.ParamExpiresAt, wire.ParamDropAdded, wire.ParamDryRun,
	}
	fileParams = append([]string{
		wire.ParamName, wire.ParamWait, wire.ParamIDField, wire.ParamTitleField, wire.ParamTextFields, wire.ParamSync,
		wire.ParamDates, wire.ParamDecimals, wire.ParamInFolder, wire.ParamAllIDs, wire.ParamVectorField,
		wire.ParamOwnerField, wire.ParamForceOwner, wire.ParamReplace, wire.ParamTakesOver, wire.ParamEditsTag,
	}, syncParams...)
	changesParams = []string{
		wire.ParamCursor, wire.ParamMaxWait, wire.ParamLimit, wire.ParamOwnerType, wire.ParamOwnerID,
		wire.ParamWithEmbeddings,
	}
)

// reply is what a route answers.
type reply struct {
	status int
	body   any // sent as JSON; nil: raw
	raw    []byte
	// contentType is the media type of raw.
	contentType string
	etag        uint64 // a revision; 0: none
	location    string
	written     bool // the route has written the response itself
	// complete, if set, finishes the body of a write that has succeeded, after the request has released its permit.
	complete func()
}

func isWrite(method string) bool {
	switch method {
	case http.MethodPut, http.MethodPost, http.MethodPatch, http.MethodDelete:
		return true
	}
	return false
}

// unrouted reports whether r stands for a request whose path or method matches no route.
func (r *route) unrouted() bool { return r.Method == "" }
