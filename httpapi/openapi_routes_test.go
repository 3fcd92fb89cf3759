package httpapi

import (
	"encoding/json"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/ndjson"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// operation is what the table of routes does not say about a route. Its texts and examples are in openapi.json.
type operation struct {
	status []int  // of success
	in     any    // a value of the body's struct
	out    any    // a value of the answer's struct
	media  string // of the answer, where it is not JSON
	codes  string // of errors, besides those of all routes of the kind
}

// documentCodes are the errors of every write with texts or vectors.
const documentCodes = "invalid_field invalid_vector dimension_mismatch limit_exceeded document_too_large " +
	"write_conflict quota_exceeded "

var operations = map[string]operation{
	"GET /v1/collections":                                            {status: []int{200}, out: wire.CollectionList{}},
	"GET /v1/collections/{collection}":                               {status: []int{200, 304}, out: wire.Collection{}, codes: "not_found"},
	"PUT /v1/collections/{collection}":                               {status: []int{201, 200}, in: wire.CollectionInput{}, out: wire.Collection{}, codes: "invalid_field collection_conflict limit_exceeded already_exists revision_mismatch"},
	"DELETE /v1/collections/{collection}":                            {status: []int{204}, codes: "not_found revision_mismatch"},
	"GET /v1/collections/{collection}/docs":                          {status: []int{200}, out: wire.DocumentList{}, codes: "not_found"},
	"POST /v1/collections/{collection}/docs":                         {status: []int{201, 202}, in: wire.DocumentInput{}, out: wire.Document{}, codes: documentCodes + "already_exists"},
	"DELETE /v1/collections/{collection}/docs":                       {status: []int{200}, out: wire.DeleteDocumentsResult{}, codes: "not_found document_too_large"},
	"PATCH /v1/collections/{collection}/docs":                        {status: []int{200}, in: wire.MetadataPatch{}, out: wire.PatchDocumentsResult{}, codes: "not_found invalid_field quota_exceeded"},
	"GET /v1/collections/{collection}/count":                         {status: []int{200}, out: wire.CountResult{}, codes: "not_found limit_exceeded"},
	"POST /v1/collections/{collection}/docs/{id}/snippets":           {status: []int{200, 202}, in: wire.SnippetsInput{}, out: wire.Document{}, codes: documentCodes + "not_found revision_mismatch"},
	"GET /v1/collections/{collection}/export":                        {status: []int{200}, out: wire.DocumentInput{}, media: wire.TypeNDJSON, codes: "not_found"},
	"GET /v1/collections/{collection}/docs/{id}":                     {status: []int{200, 304}, out: wire.Document{}, codes: "not_found"},
	"PUT /v1/collections/{collection}/docs/{id}":                     {status: []int{201, 200, 202}, in: wire.DocumentInput{}, out: wire.Document{}, codes: documentCodes + "already_exists revision_mismatch owner_conflict"},
	"PATCH /v1/collections/{collection}/docs/{id}":                   {status: []int{200, 202}, in: wire.DocumentPatch{}, out: wire.Document{}, codes: "not_found invalid_field revision_mismatch quota_exceeded document_too_large"},
	"DELETE /v1/collections/{collection}/docs/{id}":                  {status: []int{204}, codes: "not_found revision_mismatch"},
	"GET /v1/collections/{collection}/docs/{id}/snippets":            {status: []int{200}, out: wire.SnippetList{}, codes: "not_found"},
	"GET /v1/collections/{collection}/docs/{id}/snippets/{index}":    {status: []int{200, 304}, out: wire.Snippet{}, codes: "not_found"},
	"PUT /v1/collections/{collection}/docs/{id}/snippets/{index}":    {status: []int{201, 200, 202}, in: wire.SnippetInput{}, out: wire.Snippet{}, codes: documentCodes + "not_found snippet_gap revision_mismatch"},
	"PATCH /v1/collections/{collection}/docs/{id}/snippets/{index}":  {status: []int{200, 202}, in: wire.SnippetPatch{}, out: wire.Snippet{}, codes: documentCodes + "not_found revision_mismatch"},
	"DELETE /v1/collections/{collection}/docs/{id}/snippets/{index}": {status: []int{204}, codes: "not_found revision_mismatch"},
	"PUT /v1/collections/{collection}/docs/{id}/embeddings":          {status: []int{200}, in: wire.EmbeddingsInput{}, out: wire.EmbeddingsResult{}, codes: documentCodes + "not_found embedding_index revision_mismatch"},
	"POST /v1/collections/{collection}/search":                       {status: []int{200}, in: wire.SearchInput{}, out: wire.SearchResult{}, codes: "not_found invalid_field invalid_vector embedder_failed"},
	"POST /v1/collections/{collection}/reindex":                      {status: []int{202}, in: wire.ReindexInput{}, out: wire.Collection{}, codes: "not_found invalid_field already_exists revision_mismatch"},
	"POST /v1/collections/{collection}/reembed":                      {status: []int{202}, in: wire.ReembedInput{}, out: wire.Collection{}, codes: "not_found invalid_field collection_conflict already_exists revision_mismatch"},
	"POST /v1/collections/{collection}/batch":                        {status: []int{200, 202}, in: wire.BatchInput{}, out: wire.BatchResult{}, codes: documentCodes + "not_found already_exists revision_mismatch owner_conflict collection_conflict snippet_gap embedding_index"},
	"POST /v1/collections/{collection}/import":                       {status: []int{200}, in: wire.DocumentInput{}, out: wire.ImportResult{}, media: wire.TypeNDJSON},
	"GET /v1/cluster/identity":                                       {status: []int{200}, out: wire.Identity{}},
	"GET /v1/cluster/status":                                         {status: []int{200}, out: wire.Status{}},
	"GET /v1/cluster/members":                                        {status: []int{200}, out: wire.MemberList{}},
	"POST /v1/cluster/members":                                       {status: []int{201, 200}, in: wire.MemberInput{}, out: wire.Member{}, codes: "invalid_field membership_conflict"},
	"DELETE /v1/cluster/members/{node}":                              {status: []int{204}, codes: "not_found membership_conflict"},
	"POST /v1/cluster/members/{node}/promote":                        {status: []int{204}, codes: "not_found membership_conflict"},
	"POST /v1/cluster/transfer-leader":                               {status: []int{200}, in: wire.TransferInput{}, out: wire.TransferResult{}, codes: "invalid_field not_found membership_conflict"},
	"POST /v1/cluster/snapshot":                                      {status: []int{200}, out: wire.SnapshotResult{}},
	"GET /v1/cluster/consistency":                                    {status: []int{200}, out: wire.Consistency{}},
	"POST /v1/cluster/consistency":                                   {status: []int{200}, out: wire.Consistency{}},
	"GET /v1/cluster/verification":                                   {status: []int{200}, out: wire.Verification{}},
	"POST /v1/cluster/verification":                                  {status: []int{202, 200}, out: wire.Verification{}},
	"DELETE /v1/cluster/verification":                                {status: []int{200}, out: wire.Verification{}},
	"GET /v1/cluster/id-index":                                       {status: []int{200}, out: wire.IDIndexCheck{}},
	"POST /v1/cluster/id-index":                                      {status: []int{202, 200}, in: wire.IDIndexInput{}, out: wire.IDIndexCheck{}},
	"GET /v1/cluster/report":                                         {status: []int{200}, out: wire.Report{}},
	"GET /v1/cluster/activity":                                       {status: []int{200}, out: wire.Activity{}},
	"GET /v1/cluster/purge":                                          {status: []int{200}, out: wire.Purge{}},
	"POST /v1/cluster/purge":                                         {status: []int{202, 200}, in: wire.PurgeInput{}, out: wire.Purge{}, codes: "invalid_field"},
	"GET /v1/cluster/backup":                                         {status: []int{200}, out: wire.BackupTask{}},
	"POST /v1/cluster/backup":                                        {status: []int{202, 200}, in: wire.BackupInput{}, out: wire.BackupTask{}, codes: "invalid_field"},
	"GET /v1/cluster/limits":                                         {status: []int{200}, out: wire.Limits{}},
	"PUT /v1/cluster/limits":                                         {status: []int{200}, in: wire.LimitsInput{}, out: wire.Limits{}, codes: "invalid_field"},
	"GET /v1/access":                                                 {status: []int{200}, out: wire.Access{}},
	"GET /v1/tokens":                                                 {status: []int{200}, out: wire.TokenList{}},
	"POST /v1/tokens":                                                {status: []int{201}, in: wire.TokenInput{}, out: wire.Token{}, codes: "invalid_field limit_exceeded"},
	"DELETE /v1/tokens/{token}":                                      {status: []int{204}, codes: "not_found"},
	"GET /livez":                                                     {status: []int{200}, out: wire.Ready{}},
	"GET /readyz":                                                    {status: []int{200, 503}, out: wire.Ready{}},
	"GET /metrics":                                                   {status: []int{200}, out: "", media: "text/plain"},
	"GET /openapi.json":                                              {status: []int{200}, out: json.RawMessage{}},
	"GET /v1/collections/{collection}/changes": {
		status: []int{200}, out: wire.ChangeList{}, codes: "not_found cursor_expired",
	},
	"POST /v1/collections/{collection}/list": {
		status: []int{200}, in: wire.SelectionInput{}, out: wire.DocumentList{},
		codes: "not_found invalid_field",
	},
	"POST /v1/collections/{collection}/count": {
		status: []int{200}, in: wire.FilterInput{}, out: wire.CountResult{},
		codes: "not_found invalid_field limit_exceeded",
	},
	"POST /v1/collections/{collection}/export": {
		status: []int{200}, in: wire.FilterInput{}, out: wire.DocumentInput{}, media: wire.TypeNDJSON,
		codes: "not_found",
	},
	"POST /v1/collections/{collection}/patch": {
		status: []int{200}, in: wire.FilteredPatch{}, out: wire.PatchDocumentsResult{},
		codes: "not_found invalid_field quota_exceeded",
	},
	"POST /v1/collections/{collection}/delete": {
		status: []int{200}, in: wire.SelectionInput{}, out: wire.DeleteDocumentsResult{},
		codes: "not_found invalid_field document_too_large",
	},
	"POST /v1/collections/{collection}/files": {
		status: []int{200, 202}, in: "", out: wire.FileResult{},
		codes: documentCodes + "invalid_file owner_conflict source_conflict query_too_long rate_limited " +
			"revision_mismatch",
	},
	"POST /v1/collections/{collection}/sync": {
		status: []int{200}, in: wire.SyncInput{}, out: wire.SyncResult{},
		codes: "invalid_field limit_exceeded query_too_long rate_limited",
	},
	"GET /v1/collections/{collection}/usage": {
		status: []int{200}, out: wire.UsageList{}, codes: "not_found",
	},
	"POST /v1/collections/{collection}/remember": {
		status: []int{200, 202}, in: wire.RememberInput{}, out: wire.RememberResult{},
		codes: documentCodes + "not_found already_exists revision_mismatch owner_conflict",
	},
	"POST /v1/collections/{collection}/recall": {
		status: []int{200}, in: wire.RecallInput{}, out: wire.RecallResult{}, codes: "invalid_field embedder_failed",
	},
	"POST /v1/collections/{collection}/forget": {
		status: []int{200}, in: wire.ForgetInput{}, out: wire.ForgetResult{},
		codes: "invalid_field write_conflict quota_exceeded revision_mismatch",
	},
	"DELETE /v1/cluster/shards/{shard}": {
		status: []int{204}, codes: "not_found membership_conflict",
	},
	"POST /v1/cluster/shards/{shard}/drain": {
		status: []int{204}, codes: "not_found membership_conflict",
	},
}

var (
	textSchema     = object{"type": "string"}
	flagSchema     = object{"type": "boolean"}
	indexSchema    = object{"type": "integer", "format": "int64", "minimum": 0}
	durationSchema = object{"type": "string", "examples": []string{"500ms", "2s"}}
	timeSchema     = object{"type": "string", "format": "date-time"}
)

// wordSchemas are the parameters and fields of requests with a fixed set of words. Each
// is a component, so that generated code has one type for it.
var wordSchemas = map[string]object{
	"Analyzer":         oneOf(snippet.Analyzers...),
	"ConsistencyLevel": oneOf(contract.Local, contract.Bounded, contract.Session, contract.Linearizable),
	"DocumentOrder": oneOf(
		snippet.ByID, snippet.ByIDDesc, snippet.ByCreated, snippet.ByCreatedDesc, snippet.ByUpdated, snippet.ByUpdatedDesc,
	),
	"Fusion":     oneOf(snippet.RRF, snippet.DBSF, snippet.Relative),
	"IDScope":    oneOf(wire.IDsGlobal, wire.IDsPerOwner),
	"Metric":     oneOf(snippet.Cosine, snippet.Dot, snippet.Euclidean),
	"SearchMode": oneOf(snippet.ByText, snippet.ByVector, snippet.Hybrid),
	"OperationName": oneOf(
		wire.OpPutDoc, wire.OpPatchDoc, wire.OpDeleteDoc,
		wire.OpAppend, wire.OpPutSnippet, wire.OpPatchSnippet, wire.OpDeleteSnippet, wire.OpPutEmbeddings,
		wire.OpDeleteOwner, wire.OpPutCollection, wire.OpDeleteCollection,
	),
	"ImportResults": oneOf("all", ndjson.ResultsErrors),
	"TokenRole":     oneOf("read", "write", "admin"),
	"VectorForm":    oneOf("true", "array", "base64", "false"),
}

func oneOf[T ~string](words ...T) object { return object{"type": "string", "enum": words} }

func schemaRef(name string) object { return object{"$ref": "#/components/schemas/" + name} }

// fieldSchemas are the fields whose Go type is not specific enough.
var fieldSchemas = map[string]object{
	"CollectionInput.Metric":   schemaRef("Metric"),
	"CollectionInput.Analyzer": schemaRef("Analyzer"),
	"CollectionInput.IDs":      schemaRef("IDScope"),
	"CountGroup.Value":         {},
	"DocumentPatch.ExpiresAt":  {"type": []string{"string", "null"}, "format": "date-time"},
	"Operation.Op":             schemaRef("OperationName"),
	"ReindexInput.Analyzer":    schemaRef("Analyzer"),
	"SnippetInput.EmbeddedBy":  oneOf(wire.EmbeddedByEmbedder, wire.EmbeddedByClient),
	"TokenInput.Role":          schemaRef("TokenRole"),
	"SearchInput.Mode":         schemaRef("SearchMode"),
	"SearchInput.Fusion":       schemaRef("Fusion"),
	"SearchInput.Syntax":       oneOf(snippet.Operators, snippet.Plain),
	"SearchInput.GroupBy":      oneOf("document"),
}

// parameterSchemas are the parameters and headers that are no text.
var parameterSchemas = map[string]object{
	"index":                  {"type": "integer", "minimum": 0, "maximum": snippet.MaxSnippets - 1},
	"name[]":                 {"type": "array", "items": textSchema},
	"Retry-After":            {"type": "integer"},
	wire.HeaderIndex:         indexSchema,
	wire.HeaderTimeout:       durationSchema,
	wire.ParamConsistency:    schemaRef("ConsistencyLevel"),
	wire.ParamDimension:      {"type": "integer", "minimum": 1, "maximum": snippet.MaxDimension},
	wire.ParamID + "-query":  idsSchema,
	wire.ParamDates:          oneOf("day-first", "month-first", "text"),
	wire.ParamDecimals:       oneOf("point", "comma", "text"),
	wire.ParamWait:           oneOf("embedded"),
	wire.ParamForce:          flagSchema,
	wire.ParamLimit:          {"type": "integer", "minimum": 1, "maximum": snippet.MaxPage},
	wire.ParamMaxStaleness:   durationSchema,
	wire.ParamMetadataPrefix: {"type": "object", "additionalProperties": textSchema},
	wire.ParamMinIndex:       indexSchema,
	wire.ParamOrder:          schemaRef("DocumentOrder"),
	wire.ParamPartial:        flagSchema,
	wire.ParamRate:           {"type": "integer", "minimum": 0, "maximum": maxVerifyMiB},
	wire.ParamRedirect:       flagSchema,
	wire.ParamResults:        schemaRef("ImportResults"),
	wire.ParamStopOnError:    flagSchema,
	wire.ParamDryRun:         flagSchema,
	wire.ParamAllIDs:         flagSchema,
	wire.ParamForceOwner:     flagSchema,
	wire.ParamExpiresAt:      timeSchema,
	wire.ParamByOwner:        flagSchema,
	wire.ParamInFolder:       flagSchema,
	wire.ParamReplace:        flagSchema,
	wire.ParamSync:           flagSchema,
	wire.ParamTimeout:        durationSchema,
	wire.ParamCreatedBefore:  timeSchema,
	wire.ParamCreatedSince:   timeSchema,
	wire.ParamUpdatedBefore:  timeSchema,
	wire.ParamUpdatedSince:   timeSchema,
	wire.ParamWithEmbeddings: schemaRef("VectorForm"),
	wire.ParamWithSavedAt:    flagSchema,
	wire.ParamWithSnippets:   flagSchema,

	wire.ParamCreateCollection: flagSchema,
	wire.ParamMaxWait:          durationSchema,
}

// idsSchema describes ids in a query.
var idsSchema = object{
	"type": "array", "items": textSchema, "maxItems": snippet.MaxPage,
	"description": "A query can't express an empty list, so the request then covers all ids. " +
		"Send a list that may be empty to POST /v1/collections/{c}/list or /delete, which refuse an empty one.",
}
