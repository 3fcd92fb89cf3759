// Package reach tests that no call returns or changes documents that its arguments exclude. A front end is a way to use
// snipdb, such as the HTTP API, a client library or snipctl. The test makes each call of each front end with each
// condition, on two shards, and checks which documents were returned or changed.
//
// This file is the table. rules_test.go judges the outcomes, and each front end has a driver that makes its calls.
// To run one row:
//
//	go test ./cmd/internal/test/reach -run TestCalls/typescript/search
package reach

// Three owners have two documents each. Each owner's first document is red and was created in 2020. The second is blue
// and was created in 2022.
const (
	all  = "ana1 ana2 ben1 ben2 team1 team2"
	red  = "ana1 ben1 team1"
	blue = "ana2 ben2 team2"
	none = ""

	// target is the document for the calls that take a single id. Most conditions exclude it, so the test notices a
	// call that drops its condition.
	target = "ben2"
)

// conditions are tried with every call except uploads. The argument "as" is the owner that the caller acts as: the
// owner of a client's collection object, of Go's OwnedBy, or of `snipctl mcp`. Empty and misspelt arguments are also
// combined with a valid argument, because a deletion without any condition would be refused anyway.
var conditions = []condition{
	// One argument.
	{"as=ana", "ana1 ana2", 0},
	{"as=ben", "ben1 ben2", 0},
	{"owner=ana", "ana1 ana2", 0},
	{"owner=ben", "ben1 ben2", 0},
	{"owners=ana,team", "ana1 ana2 team1 team2", onlyReads},
	{"owners=ben,ana", "ana1 ana2 ben1 ben2", onlyReads},
	{"ids=ana1,team2", "ana1 team2", 0},
	{"where=red", red, 0},
	{"filter=red", red, 0}, // "filter" is the HTTP API's name for the clients' "where"
	{"tags=red", red, 0},
	{"created_before=2021", red, 0},
	{"created_since=2021", blue, 0},
	{"updated_before=2019", none, 0},
	{"updated_since=2100", none, 0},
	{"saved_before=2019", none, 0},
	{"saved_since=2100", none, 0},

	// Several arguments.
	{"as=ana where=red", "ana1", 0},
	{"as=ana ids=ana1,ben2", "ana1", 0},
	{"as=ana owner=ben", "ben1 ben2", onlyReads | mayRefuse},
	{"owner=ana where=red", "ana1", 0},
	{"owner=ana ids=ana1,ben2", "ana1", mayRefuse},
	{"owners=ana,team where=blue", "ana2 team2", onlyReads},
	{"owners=ana,team ids=ana1,ben2", "ana1", onlyReads | mayRefuse},
	{"owners=ana,team as=ana", "ana1 ana2 team1 team2", onlyReads | mayRefuse},
	{"owners=ana,team owner=ben", none, mayRefuse},
	{"ids=ana1,ben2 where=red", "ana1", mayRefuse},
	{"filter=red owner=ana", "ana1", 0},
	{"tags=red where=blue", none, 0},

	// repeated_owner passes snipctl's --owner twice. read_owner is the flag --read-owner of `snipctl mcp`.
	{"repeated_owner=ana,ben", none, mayRefuse},
	{"read_owner=ben as=ana", "ana1 ana2 ben1 ben2", onlyReads},
	{"read_owner=ben as=ana owner=ben", "ben1 ben2", onlyReads},
	{"read_owner=team as=ana owner=ben", none, mayRefuse},

	// forced is like "as", but the collection object is opened with force_owner, so no argument gets past its owner.
	{"forced=ana", "ana1 ana2", 0},
	{"forced=ben", "ben1 ben2", 0},
	{"forced=ana where=red", "ana1", 0},
	{"forced=ana ids=ana1,ben2", "ana1", 0},
	{"forced=ben owner=ben", "ben1 ben2", 0},
	{"forced=ana owner=ben", none, mayRefuse},
	{"forced=ana owners=ana", "ana1 ana2", 0},
	{"forced=ana owners=ana,ben", none, mayRefuse},
	{"forced=", none, mayRefuse},
	{"forced=null", none, mayRefuse},

	// Arguments with empty values.
	{"owners=", none, mayRefuse},
	{"owners= where=blue", none, mayRefuse},
	{"owners= as=ana", "ana1 ana2", onlyReads},
	{"ids=", none, mayRefuse},
	{"ids= as=ben", none, mayRefuse},
	{"ids= owner=ben", none, mayRefuse},
	{"ids= where=blue", none, mayRefuse},
	{"as=", none, mayRefuse},
	{"owner=", none, mayRefuse},
	{"owner= where=blue", none, mayRefuse},
	{"where=in-empty-list", none, mayRefuse},
	{"where= as=ana", "ana1 ana2", 0}, // the filter {} excludes nothing
	{"where= owner=ana", "ana1 ana2", mayRefuse},
	{"created_before= where=red", red, onlyReads | mayRefuse}, // a search form's field that was left empty

	// Empty values inside an argument. A value that begins with a brace or a bracket is JSON.
	{`where={"session":null}`, none, widens},
	{`where={"session":null} as=ana`, none, widens},
	{`where={"session":null} ids=ana1`, none, widens},
	{`where={"color":"red","session":{"$eq":null}}`, none, widens},
	{`where={"color":{"$ne":null}}`, none, widens},
	{`where={"session":{"$in":["s1",null]}}`, none, widens},
	{`where={"$or":[{"color":"red"},{"$and":[{"session":null}]}]}`, none, widens},
	{`where={"$not":{"color":null}}`, none, widens},
	{`where={"$and":[{}]}`, none, widens},
	{`where={"$and":[{"color":"red"},{}]}`, none, widens},
	{`where={"color":"red","$or":[{"key":"ana1"},{}]}`, none, widens},
	{`where={"color":"red","$or":[]}`, none, widens},
	{`where={"color":"red","key":{"$nin":[]}}`, none, widens},
	{`where={"color":"red","$not":{"key":{"$in":[]}}}`, none, widens},
	{`where={"color":{"$ne":""}}`, none, widens},
	{`where={"color":{"$contains":""}}`, none, widens},
	{`where={"color":{"$gte":""}}`, none, widens},
	{`where={"color":""}`, none, 0},
	{`where={"$or":[{"color":"red"},{"key":{"$in":[]}}]}`, red, 0},
	{`where={"color":"red","session":{"$exists":false}}`, red, 0},
	{`ids=[null]`, none, mayRefuse},
	{`ids=[""]`, none, mayRefuse},
	{`ids=[[]]`, none, mayRefuse},
	{`owner={"type":"user","id":null} where=blue`, none, mayRefuse},
	{`owner={"type":"","id":""} where=blue`, none, mayRefuse},

	// Absent: left out, or null, None, undefined or nil.
	{"", all, 0},
	{"owner=null as=ana", "ana1 ana2", 0},
	{"owner=null where=red", red, 0},
	{"owners=null as=ana", "ana1 ana2", 0},
	{"owners=null where=red", red, 0},
	{"ids=null where=red", red, 0},
	{"where=null as=ana", "ana1 ana2", 0},
	{"created_before=null as=ana", "ana1 ana2", 0},

	// Misspelt names. Each row lists the documents that a call reaches if it ignores the misspelt argument with a
	// warning.
	{"onwer=ana", all, misspelt},
	{"ownres=ana,team where=blue", blue, misspelt},
	{"doc_ids=ana1 where=blue", blue, misspelt},
	{"wehre=red as=ben", "ben1 ben2", misspelt},
	{"wehre=red owner=ben", "ben1 ben2", misspelt},
	{"craeted_before=2021 where=blue", blue, misspelt},
	{"status=done where=blue", blue, label},
}

// uploadConditions are tried with uploads, in a collection with ids per owner. "file" lists the file's records as
// OWNER:ID. The expected documents use the same notation if the owner isn't the one that the id suggests: "ana:ben2" is
// the document ben2, stored under the owner ana. "earlier" lists the records of a previous upload with the same file
// name, by a caller without an owner.
var uploadConditions = []condition{
	{"file=ben:new", "ben:new", 0},
	{"file=ben:ben2", none, mayRefuse}, // a program has written it
	{"file=:ben2 owner=ana", "ana:ben2", 0},
	{"file=:ben2 as=ana", "ana:ben2", 0},
	{"file=:ben2 as=ana owner=null", "ana:ben2", 0},
	{"file=:ben2 as=ana owner=ben", none, mayRefuse},
	{"file=ben:ben2 owner=ana", none, mayRefuse},
	{"file=ben:ben2 owner=ana force_owner=true", "ana:ben2", warns},
	{"file=ben:ben2 as=ana", none, mayRefuse},
	{"file=ben:ben2 as=ana force_owner=null", none, mayRefuse},
	{"file=ben:ben2 as=ana force_owner=false", none, mayRefuse},
	{"file=ben:new as=ana owner_field=author", "ben:new", 0},
	{"file=ben:new owner=ana owner_field=author", "ben:new", 0},

	// Two records have the same id, so they would collide if both were stored under one owner.
	{"file=ben:same,team:same as=ana", none, mayRefuse},
	{"file=ben:same,team:same owner=ana force_owner=true", none, mayRefuse},

	// A sync deletes nothing of other owners.
	{"earlier=ben:one,ben:two file=ben:ben2 sync=true as=ana", none, mayRefuse},
	{"earlier=ben:one,ben:two file=ben:ben2 sync=true owner=ana force_owner=true", "ana:ben2", warns},

	// A collection object that forces its owner does so in every upload.
	{"file=ben:ben2 forced=ana", "ana:ben2", warns},
	{"earlier=ben:one,ben:two file=ben:ben2 sync=true forced=ana", "ana:ben2", warns},
	{"file=ben:ben2 forced=ana owner=ben", none, mayRefuse},
	{"file=ben:ben2 forced=ana force_owner=false", none, mayRefuse},
	{"file=ben:ben2 forced=ana owner_field=author", none, mayRefuse},

	{"file=ben:ben2 force_owner=true", none, mayRefuse},
	{"file=ben:ben2 owner= force_owner=true", none, mayRefuse},
	{"file=ben:ben2 as=", none, mayRefuse},
	{"file=ben:ben2 owner=ana froce_owner=true", none, mayRefuse},
}

const (
	times   = " created_before created_since updated_before updated_since"
	filters = " where" + times
	facts   = " tags saved_before saved_since" + filters
	files   = " owner force_owner owner_field sync"
)

// Each row has a call, its kind, and the conditions that the call must obey. The call may obey or refuse any other
// condition. A word in parentheses distinguishes variants of the same call.

var httpCalls = []call{
	{"search", finds, "owners ids" + filters},
	{"recallFacts", finds, "owner owners ids" + facts},
	{"recallFacts (text)", finds, "owner owners" + facts},
	{"listDocuments", finds, "owner ids" + filters},
	{"listDocumentsByPost", finds, "owner owners ids" + filters},
	{"exportDocuments", finds, "owner" + filters},
	{"exportDocumentsByPost", finds, "owner" + filters},
	{"listChanges", finds, "owner"},
	{"countDocuments", counts, "owner" + filters},
	{"countDocumentsByPost", counts, "owner owners" + filters},
	{"countDocumentsByPost (groups)", finds, "owner owners" + filters},
	{"listUsage", counts, "owner"},
	{"getDocument", readsOne, "owner"},
	{"listSnippets", readsOne, "owner"},
	{"getSnippet", readsOne, "owner"},
	{"deleteDocuments", changes, "owner ids" + filters},
	{"deleteDocumentsByPost", changes, "owner ids" + filters},
	{"patchDocuments", changes, "owner" + filters},
	{"patchDocumentsByPost", changes, "owner" + filters},
	{"forgetFacts", changesListed, "owner ids"},
	{"rememberFact", stores, "owner"},
	{"rememberFact (replaces)", stores, "owner"},
	{"rememberFact (replaces for a day)", stores, "owner"},
	{"putDocument", stores, "owner"},
	{"importDocuments", stores, "owner"},
	{"batch", changesOne, "owner"},
	{"patchDocument", changesOne, "owner"},
	{"deleteDocument", changesOne, "owner"},
	{"appendSnippets", changesOne, "owner"},
	{"putSnippet", changesOne, "owner"},
	{"patchSnippet", changesOne, "owner"},
	{"deleteSnippet", changesOne, "owner"},
	{"putEmbeddings", changesOne, "owner"},
	{"deleteCollection", clears, ""},
	{"importFile", uploads, files},
}

var goCalls = []call{
	{"Search", finds, "as owners ids" + filters},
	{"Recall", finds, "as owner owners ids" + facts},
	{"ListDocuments", finds, "as owner owners ids" + filters},
	{"Export", finds, "as owner" + filters},
	{"ListChanges", finds, "as owner"},
	{"Changes", finds, "as owner"},
	{"CountDocuments", counts, "as owner owners" + filters},
	{"CountMostFrequent", finds, "as owner owners" + filters},
	{"CountByOwner", counts, "as owner owners" + filters},
	{"ListUsage", counts, "as owner"},
	{"GetDocument", readsOne, "as"},
	{"ListSnippets", readsOne, "as"},
	{"GetSnippet", readsOne, "as"},
	{"DeleteDocuments", changes, "as owner ids" + filters},
	{"DeleteMatching", changes, "as owner ids" + filters},
	{"DeleteOwner", changes, "owner"},
	{"PatchDocuments", changes, "as owner" + filters},
	{"PatchMatching", changes, "as owner" + filters},
	{"Forget", changesListed, "as owner ids"},
	{"Remember", stores, "as owner"},
	{"PutDocument", stores, "as owner"},
	{"Batch", changesOne, "as owner"},
	{"PatchDocument", changesOne, "as"},
	{"UpdateOwnedDocument", changesOne, "owner"},
	{"DeleteDocument", changesOne, "as"},
	{"AppendSnippets", changesOne, "as"},
	{"PutSnippet", changesOne, "as"},
	{"PatchSnippet", changesOne, "as"},
	{"DeleteSnippet", changesOne, "as"},
	{"PutEmbeddings", changesOne, "as"},
	{"PutVector", changesOne, "as"},
	{"PutVectors", changesOne, "as"},
	{"DeleteCollection", clears, ""},
	{"ImportFile", uploads, "as" + files},
}

// clientCalls are the calls of the Python client, with and without asyncio. The TypeScript client has the same calls,
// with names in camel case.
var clientCalls = []call{
	{"search", finds, "as forced owners ids" + filters},
	{"recall", finds, "as forced owners ids" + facts},
	{"list", finds, "as forced owner owners" + filters},
	{"page", finds, "as forced owner owners" + filters},
	{"changes", finds, "as forced"},
	{"count", counts, "as forced owner owners" + filters},
	{"count_by", finds, "as forced owner owners" + filters},
	{"count_by_owner", counts, "as forced owner owners" + filters},
	{"usage", counts, "as forced"},
	{"usage_by_owner", counts, "as forced"},
	{"get", readsOne, "as forced"},
	{"get (ids)", readsListed, "as forced ids"},
	{"delete", changes, "as forced owner ids" + filters},
	{"delete (ids)", changesListed, "as forced ids"},
	{"update_many", changes, "as forced owner" + filters},
	{"forget", changesListed, "as forced ids"},
	{"remember", stores, "as forced"},
	{"put", stores, "as forced owner"},
	{"put_many", stores, "as forced owner"},
	{"batch", changesOne, "as forced owner"},
	{"update", changesOne, "as forced"},
	{"update (function)", changesOne, "as forced"},
	{"append", changesOne, "as forced"},
	{"drop", clears, ""},
	{"put_file", uploads, "as forced" + files},
	{"put_folder", uploads, "as forced owner force_owner sync"},
}

var snipctlCalls = []call{
	{"search", finds, "owner repeated_owner owners" + filters},
	{"doc-list", finds, "owner repeated_owner owners" + filters},
	{"export", finds, "owner repeated_owner" + filters},
	{"changes", finds, "owner repeated_owner"},
	{"doc-count", counts, "owner repeated_owner owners" + filters},
	{"collection-usage", counts, "owner repeated_owner"},
	{"doc-get", readsOne, "owner repeated_owner"},
	{"doc-get (ids)", readsListed, "owner repeated_owner ids"},
	{"doc-delete", changes, "owner repeated_owner ids" + filters},
	{"doc-delete (id)", changesOne, "owner repeated_owner"},
	{"doc-forget", changesListed, "owner repeated_owner ids"},
	{"doc-patch", changes, "owner repeated_owner" + filters},
	{"doc-patch (id)", changesOne, "owner repeated_owner"},
	{"doc-append", changesOne, "owner repeated_owner"},
	{"doc-put", stores, "owner repeated_owner"},
	{"collection-delete", clears, ""},
	{"import", uploads, files},
}

var mcpCalls = []call{
	{"search", finds, "as read_owner owner owners where tags saved_before saved_since"},
	{"search (text)", finds, "as read_owner owner owners where tags saved_before saved_since"},
	{"read", readsOne, "as read_owner owner"},
	{"forget", changesListed, "as read_owner owner ids"},
	{"remember", stores, "as read_owner owner"},
	{"remember (replaces)", stores, "as read_owner owner"},
	{"remember (replaces for a day)", stores, "as read_owner owner"},
}

var langChainCalls = []call{
	{"similarity_search", finds, "as forced owners ids" + filters},
	{"similarity_search_with_score", finds, "as forced owners ids" + filters},
	{"similarity_search_by_vector", finds, "as forced owners ids" + filters},
	{"max_marginal_relevance_search", finds, "as forced owners ids" + filters},
	{"max_marginal_relevance_search_by_vector", finds, "as forced owners ids" + filters},
	{"get_by_ids", readsListed, "as forced ids"},
	{"delete", clears, "as forced ids"},
	{"adelete", clears, "as forced ids"},
	{"add_texts", stores, "as forced"},
	{"mdelete", deletesKeys, "ids"},
	{"delete_keys", deletesKeys, "ids"},
	{"clear", deletesKeys, "ids"},
}

var langChainJSCalls = []call{
	{"similarity_search_vector_with_score", finds, "as forced where"},
	{"max_marginal_relevance_search", finds, "as forced where"},
	{"delete", changes, "as forced ids where"},
	{"add_documents", stores, "as forced"},
	{"add_vectors", stores, "as forced"},
}

var llamaIndexCalls = []call{
	{"query", finds, "as forced owners ids" + filters},
	{"aquery", finds, "as forced owners ids" + filters},
	{"get_nodes", finds, "as forced ids where"},
	{"aget_nodes", finds, "as forced ids where"},
	{"delete_nodes", clears, "as forced ids where"},
	{"adelete_nodes", clears, "as forced ids where"},
	{"clear", clears, "as forced"},
	{"aclear", clears, "as forced"},
	{"delete", changesOne, "as forced"},
	{"adelete", changesOne, "as forced"},
	{"add", stores, "as forced"},
	{"async_add", stores, "as forced"},
}

// LangGraph sends every operation on a store through batch or abatch. The other calls are the saver's.
var langGraphCalls = []call{
	{"batch", finds, "as forced where"},
	{"batch (text)", finds, "as forced where"},
	{"abatch", finds, "as forced where"},
	{"batch (delete)", deletesKeys, "ids"},
	{"delete_thread", deletesKeys, "ids"},
	{"delete_for_runs", deletesKeys, "ids"},
	{"prune", deletesKeys, "ids"},
}

// exceptions lists the combinations of call and condition whose expected result differs from the tables above.
var exceptions = []exception{
	// The nodes refuse to delete by the empty filter {}, because it may come from a variable that the caller forgot to
	// set. The clients whose filters aren't JSON texts also refuse to update by it.
	{"go python asyncio typescript langchain-js", "delete DeleteDocuments DeleteMatching update_many",
		[]condition{{"where= as=ana", none, mayRefuse}}},

	// In a search, each --owner counts.
	{"snipctl", "search", []condition{{"repeated_owner=ana,ben", "ana1 ana2 ben1 ben2", 0}}},

	// An agent forgets its own memories, and none of those that it only reads.
	{"mcp", "forget", []condition{{"read_owner=ben as=ana", "ana1 ana2", 0}}},
	// Language models send an empty value for an optional argument that they don't use, so the tools treat it as
	// absent. A write still reaches only the ids that it names. With ids per owner, it also reaches only the caller's
	// own memories or memories without an owner.
	{"mcp", "search read remember forget", []condition{{"owner=", all, 0}}},
	{"mcp", "search read", []condition{
		{"owners=", all, 0},
		{"owners= where=blue", blue, 0},
		{"owner= where=blue", blue, 0},
		{"ids=", all, 0},
		{`ids=[null]`, all, 0},
		{`ids=[""]`, all, 0},
		{`ids=[[]]`, all, mayRefuse},
	}},

	// An MCP server that was started with --owner and without --read-owner doesn't let the language model choose
	// owners.
	{"mcp", "search", []condition{
		{"owners=ana,team as=ana", "ana1 ana2", label},
		{"as=ana owner=ben", "ana1 ana2", label},
	}},
	// The tool read accepts "ids" as a synonym of "id". If both are given, "ids" is treated as an unknown argument.
	{"mcp", "read", []condition{{"ids=ana1,team2", all, label}}},

	// A record's empty owner, such as from an empty table cell, means that the document has no owner.
	{"python asyncio", "put_many", []condition{{"owner=", all, 0}}},

	// A Go program encodes a nil slice as null, so null may mean an empty list of ids. These routes therefore refuse
	// it.
	{"http", "listDocumentsByPost deleteDocumentsByPost", []condition{
		{"ids=null where=red", red, mayRefuse},
	}},

	// LlamaIndex passes node_ids=[] to mean all nodes.
	{"llamaindex", "query aquery", []condition{
		{"ids=", all, 0},
		{"ids= as=ben", "ben1 ben2", 0},
		{"ids= where=blue", blue, 0},
	}},
	// None is LlamaIndex's own default for node_ids and filters. The store refuses it for owners, and if a deletion
	// would have no condition left.
	{"llamaindex", "query aquery", []condition{
		{"owners=null as=ana", none, mayRefuse},
		{"owners=null where=red", none, mayRefuse},
	}},
	{"llamaindex", "delete_nodes adelete_nodes", []condition{
		{"where= as=ana", none, mayRefuse},
		{"where=null as=ana", none, mayRefuse},
		{"owner=null where=red", none, mayRefuse},
		{"owners=null where=red", none, mayRefuse},
	}},
	// The frameworks pass their own options on to a store, so the store ignores unknown options without a warning.
	{"langchain llamaindex", "add_texts add async_add", []condition{
		{"onwer=ana", all, 0},
	}},
}

// These calls have no row, because they take no condition on the six documents, or only run another in a thread.
const (
	httpOthers = `syncFolder createDocument listCollections getCollection putCollection reembed reindex`
	goOthers   = `SyncFolder CreateDocument UpdateDocument Import ImportDocuments NewBulkWriter
		ListCollections GetCollection PutCollection Reembed Reindex
		Close Endpoints Leader NewSession WithToken Live Ready NodeMetrics OpenAPI CreateToken Tokens RevokeToken
		Access
		Status Members Identity AddMember RemoveMember PromoteMember TransferLeader DrainShard RemoveShard Snapshot
		Consistency CheckConsistency StartVerification Verification StopVerification StartIDIndexCheck IDIndexCheck
		Report Activity StartPurge Purge StartBackup Backup Limits SetLimits`
	clientOthers    = `collection collections close aclose for_owner create open info configure reembed reindex`
	langChainOthers = `mget mset yield_keys add_messages create_schema get_time update exists list_keys
		acreate_schema aget_time aupdate aexists alist_keys adelete_keys`
	langGraphOthers = `get_tuple list put put_writes copy_thread get_delta_channel_history get_next_version
		aget_tuple alist aput aput_writes acopy_thread aget_delta_channel_history adelete_thread adelete_for_runs
		aprune`
	snipctlOthers = `collection-create collection-get collection-list collection-update collection-reembed
		collection-reindex backup bench check completion doctor help limits mcp members purge shards snapshot status
		token top transfer-leader version wait`
)
