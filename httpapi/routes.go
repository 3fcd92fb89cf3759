package httpapi

import (
	"net/url"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// routes has all routes except those of other products' APIs. After a change, update openapi.json:
// go test ./httpapi -run OpenAPI -update
var routes = []route{
	{Method: "GET", Path: "/v1/collections", Kind: onAnyNode, Class: classRead, Role: roleRead, Whole: true, Read: listCollections, Params: pageParams},
	{Method: "GET", Path: "/v1/collections/:collection", Kind: onAnyNode, Class: classRead, Role: roleRead, Whole: true, Read: getCollection},
	{Method: "PUT", Path: "/v1/collections/:collection", Kind: byProposal, Class: classWrite, Role: roleWrite, Serve: putCollection, Body: optionalJSON, Conditional: true},
	{Method: "DELETE", Path: "/v1/collections/:collection", Kind: byProposal, Class: classWrite, Role: roleWrite, Whole: true, Serve: deleteCollection, Conditional: true},
	{Method: "POST", Path: "/v1/collections/:collection/reindex", Kind: byProposal, Class: classWrite, Role: roleWrite, Whole: true, Serve: reindexCollection, Body: smallJSON, Conditional: true},
	{Method: "POST", Path: "/v1/collections/:collection/reembed", Kind: byProposal, Class: classWrite, Role: roleWrite, Whole: true, Serve: reembedCollection, Body: optionalJSON, Conditional: true},

	{Method: "GET", Path: "/v1/collections/:collection/docs", Kind: onAnyNode, Class: classRead, Role: roleRead, Read: listDocuments, Params: listParams},
	{Method: "POST", Path: "/v1/collections/:collection/docs", Kind: byProposal, Class: classWrite, Role: roleWrite,
		Serve: createDocument, Body: documentJSON, Params: waitParams, Creates: true},
	{Method: "DELETE", Path: "/v1/collections/:collection/docs", Kind: byProposal, Class: classWrite, Role: roleWrite, Serve: deleteDocuments, Params: deleteParams},
	{Method: "PATCH", Path: "/v1/collections/:collection/docs", Kind: byProposal, Class: classWrite, Role: roleWrite, Serve: patchDocuments, Body: commandJSON, Params: filterParams},
	{Method: "GET", Path: "/v1/collections/:collection/count", Kind: onAnyNode, Class: classRead, Role: roleRead, Read: countDocuments, Params: countParams},
	{Method: "GET", Path: "/v1/collections/:collection/usage", Kind: onAnyNode, Class: classRead, Role: roleRead,
		Read: getUsage, Params: usageParams},
	{Method: "GET", Path: "/v1/collections/:collection/docs/:id", Kind: onAnyNode, Class: classRead, Role: roleRead, Read: getDocument, Params: vectorParams},
	{Method: "PUT", Path: "/v1/collections/:collection/docs/:id", Kind: byProposal, Class: classWrite, Role: roleWrite,
		Serve: putDocument, Body: documentJSON, Params: waitParams, Conditional: true},
	{Method: "PATCH", Path: "/v1/collections/:collection/docs/:id", Kind: byProposal, Class: classWrite,
		Role: roleWrite, Serve: patchDocument, Body: commandJSON, Params: waitParams, Conditional: true},
	{Method: "DELETE", Path: "/v1/collections/:collection/docs/:id", Kind: byProposal, Class: classWrite, Role: roleWrite, Serve: deleteDocument, Conditional: true},
	{Method: "PUT", Path: "/v1/collections/:collection/docs/:id/embeddings", Kind: byProposal, Class: classWrite, Role: roleWrite, Serve: putEmbeddings, Body: jsonOrVector, Conditional: true,
		Params: []string{wire.ParamModel, wire.ParamDimension}},

	{Method: "GET", Path: "/v1/collections/:collection/docs/:id/snippets", Kind: onAnyNode, Class: classRead, Role: roleRead, Read: listSnippets, Params: snippetParams},
	{Method: "POST", Path: "/v1/collections/:collection/docs/:id/snippets", Kind: byProposal, Class: classWrite, Role: roleWrite, Serve: appendSnippets, Body: commandJSON, Params: waitParams, Conditional: true},
	{Method: "GET", Path: "/v1/collections/:collection/docs/:id/snippets/:index", Kind: onAnyNode, Class: classRead, Role: roleRead, Read: getSnippet, Params: vectorParams},
	{Method: "PUT", Path: "/v1/collections/:collection/docs/:id/snippets/:index", Kind: byProposal, Class: classWrite, Role: roleWrite, Serve: putSnippet, Body: jsonOrVector, Conditional: true,
		Params: []string{wire.ParamModel, wire.ParamWait}},
	{Method: "PATCH", Path: "/v1/collections/:collection/docs/:id/snippets/:index", Kind: byProposal, Class: classWrite, Role: roleWrite, Serve: patchSnippet, Body: commandJSON, Params: waitParams, Conditional: true},
	{Method: "DELETE", Path: "/v1/collections/:collection/docs/:id/snippets/:index", Kind: byProposal, Class: classWrite, Role: roleWrite, Serve: deleteSnippet, Conditional: true},

	{Method: "POST", Path: "/v1/collections/:collection/search", Kind: onAnyNode, Class: classRead, Role: roleRead, Serve: searchSnippets, Body: searchJSON},
	{Method: "POST", Path: "/v1/collections/:collection/batch", Kind: byProposal, Class: classWrite, Role: roleWrite, Serve: applyBatch, Body: commandJSON, Params: waitParams},
	{Method: "POST", Path: "/v1/collections/:collection/import", Kind: byStream, Class: classBulk, Role: roleWrite, Stream: importDocuments, Body: importLines, Params: importParams},
	{Method: "POST", Path: "/v1/collections/:collection/files", Kind: byProposal, Class: classBulk, Role: roleWrite,
		Serve: importFile, Body: fileBody, Params: fileParams},
	{Method: "POST", Path: "/v1/collections/:collection/sync", Kind: byProposal, Class: classBulk, Role: roleWrite,
		Serve: syncFolder, Body: documentJSON, Params: syncParams},
	{Method: "GET", Path: "/v1/collections/:collection/export", Kind: onAnyNode, Class: classBulk, Role: roleRead, Read: exportDocuments, Params: exportParams, Endless: true},
	{Method: "GET", Path: "/v1/collections/:collection/changes", Kind: onAnyNode, Class: classFeed, Role: roleRead,
		Poll: followChanges, Params: changesParams},

	{Method: "POST", Path: "/v1/collections/:collection/list", Kind: onAnyNode, Class: classRead, Role: roleRead,
		Read: listDocuments, Body: searchJSON, BodyForm: listForm, Params: shortParams(listParams)},
	{Method: "POST", Path: "/v1/collections/:collection/count", Kind: onAnyNode, Class: classRead, Role: roleRead,
		Read: countDocuments, Body: searchJSON, BodyForm: countForm, Params: shortParams(countParams)},
	{Method: "POST", Path: "/v1/collections/:collection/export", Kind: onAnyNode, Class: classBulk, Role: roleRead,
		Read: exportDocuments, Body: searchJSON, BodyForm: exportForm, Params: shortParams(exportParams), Endless: true},
	{Method: "POST", Path: "/v1/collections/:collection/patch", Kind: byProposal, Class: classWrite, Role: roleWrite,
		Serve: patchDocuments, Body: searchJSON, BodyForm: patchForm, Params: shortParams(filterParams)},
	{Method: "POST", Path: "/v1/collections/:collection/delete", Kind: byProposal, Class: classWrite, Role: roleWrite,
		Serve: deleteDocuments, Body: searchJSON, BodyForm: deleteForm, Params: shortParams(deleteParams)},

	{Method: "POST", Path: "/v1/collections/:collection/remember", Kind: byProposal, Class: classWrite, Role: roleWrite,
		Serve: rememberFact, Body: documentJSON, Params: waitParams},
	{Method: "POST", Path: "/v1/collections/:collection/recall", Kind: onAnyNode, Class: classRead, Role: roleRead,
		Serve: recallFacts, Body: searchJSON},
	{Method: "POST", Path: "/v1/collections/:collection/forget", Kind: byProposal, Class: classWrite, Role: roleWrite,
		Serve: forgetFacts, Body: searchJSON},

	{Method: "GET", Path: "/v1/cluster/identity", Kind: onThisNode, Class: classAdmin, Role: roleNone, Serve: getIdentity},
	{Method: "GET", Path: "/v1/cluster/status", Kind: onThisNode, Class: classAdmin, Role: roleRead, Whole: true, Serve: getStatus},
	{Method: "GET", Path: "/v1/cluster/members", Kind: onThisNode, Class: classAdmin, Role: roleRead, Serve: getMembers},
	{Method: "POST", Path: "/v1/cluster/members", Kind: bySteps, Class: classAdmin, Serve: addMember, Body: smallJSON},
	{Method: "DELETE", Path: "/v1/cluster/members/:node", Kind: bySteps, Class: classAdmin, Serve: removeMember, Params: []string{wire.ParamForce}},
	{Method: "POST", Path: "/v1/cluster/members/:node/promote", Kind: bySteps, Class: classAdmin, Serve: promoteMember},
	{Method: "POST", Path: "/v1/cluster/transfer-leader", Kind: bySteps, Class: classAdmin, Serve: transferLeader, Body: optionalJSON},
	{Method: "POST", Path: "/v1/cluster/shards/:shard/drain", Kind: bySteps, Class: classAdmin, Serve: drainShard},
	{Method: "DELETE", Path: "/v1/cluster/shards/:shard", Kind: bySteps, Class: classAdmin, Serve: removeShard, Params: []string{wire.ParamForce}},
	{Method: "POST", Path: "/v1/cluster/snapshot", Kind: onThisNode, Class: classAdmin, Serve: takeSnapshot},
	{Method: "GET", Path: "/v1/cluster/consistency", Kind: onThisNode, Class: classAdmin, Serve: compareStates},
	{Method: "POST", Path: "/v1/cluster/consistency", Kind: onThisNode, Class: classAdmin, Serve: compareStates},
	{Method: "GET", Path: "/v1/cluster/report", Kind: onThisNode, Class: classAdmin, Serve: getReport,
		Params: []string{wire.ParamOnly, wire.ParamStore}},
	{Method: "GET", Path: "/v1/cluster/activity", Kind: onThisNode, Class: classAdmin, Serve: getActivity},
	{Method: "GET", Path: "/v1/cluster/verification", Kind: onThisNode, Class: classAdmin, Serve: getVerification},
	{Method: "POST", Path: "/v1/cluster/verification", Kind: onThisNode, Class: classAdmin, Serve: startVerification, Params: []string{wire.ParamRate}},
	{Method: "DELETE", Path: "/v1/cluster/verification", Kind: onThisNode, Class: classAdmin, Serve: stopVerification},
	{Method: "GET", Path: "/v1/cluster/id-index", Kind: onThisNode, Class: classAdmin, Serve: getIDIndexCheck},
	{Method: "POST", Path: "/v1/cluster/id-index", Kind: onThisNode, Class: classAdmin, Serve: startIDIndexCheck,
		Body: optionalJSON},
	{Method: "GET", Path: "/v1/cluster/purge", Kind: onThisNode, Class: classAdmin, Serve: getPurge},
	{Method: "POST", Path: "/v1/cluster/purge", Kind: onThisNode, Class: classAdmin, Serve: startPurge,
		Body: optionalJSON},
	{Method: "GET", Path: "/v1/cluster/backup", Kind: onThisNode, Class: classAdmin, Serve: getBackup},
	{Method: "POST", Path: "/v1/cluster/backup", Kind: onThisNode, Class: classAdmin, Serve: startBackup, Body: smallJSON},
	{Method: "GET", Path: "/v1/cluster/limits", Kind: onAnyNode, Class: classAdmin, Read: getLimits},
	{Method: "PUT", Path: "/v1/cluster/limits", Kind: byProposal, Class: classAdmin, Serve: putLimits, Body: smallJSON},

	{Method: "GET", Path: "/v1/access", Kind: onThisNode, Class: classAdmin, Role: roleRead, Serve: getAccess},
	{Method: "GET", Path: "/v1/tokens", Kind: onAnyNode, Class: classAdmin, Read: listTokens},
	{Method: "POST", Path: "/v1/tokens", Kind: bySteps, Class: classAdmin, Serve: createToken, Body: smallJSON},
	{Method: "DELETE", Path: "/v1/tokens/:token", Kind: byProposal, Class: classAdmin, Serve: revokeToken},

	{Method: "GET", Path: "/livez", Kind: onThisNode, Class: classHealth, Role: roleNone, Serve: getLive},
	{Method: "GET", Path: "/readyz", Kind: onThisNode, Class: classHealth, Role: roleNone, Serve: getReady,
		Params: readyParams},
	{Method: "GET", Path: "/metrics", Kind: onThisNode, Class: classHealth, Role: roleRead, Whole: true, Serve: getMetrics, Params: []string{"name[]"}},
	{Method: "GET", Path: "/openapi.json", Kind: onThisNode, Class: classHealth, Role: roleNone, Serve: getOpenAPI},
}

// allRoutes returns the routes of all APIs.
func allRoutes() []route {
	return slices.Concat(routes, julepRoutes(), qdrantRoutes(), []route{qdrantHealth}, openAIRoutes)
}

// Requests that match no route. They share one path in the metrics, so that a scanner can't create
// many series.
var (
	noRoute  = route{Path: "none", Class: classHealth, Serve: refuseRoute}
	noMethod = route{Path: "none", Class: classHealth, Serve: refuseMethod}
)

func refuseRoute(c *call) (*reply, error) {
	path := c.g.Request.URL.Path
	if strings.HasPrefix(path+"/", pathJulep+"/") {
		return nil, apierr.New(wire.CodeRouteNotFound, "",
			"snipdb serves the documents of Julep's API and not %.200q: "+
				"for agents, users, sessions and tasks, make a second client that has Julep's own base URL", path)
	}
	docs, id, ok := strings.Cut(path, "/docs/")
	if ok && strings.HasPrefix(docs, "/v1/collections/") && strings.Contains(id, "/") {
		return nil, apierr.New(wire.CodeRouteNotFound, "",
			"there is no route %.200q; if %.200q is the id of a document, "+
				"write it as %.300s, because a slash in an id is %%2F", path, id, url.PathEscape(id))
	}
	return nil, apierr.New(wire.CodeRouteNotFound, "", "there is no route %.200q; see /openapi.json", path)
}

func refuseMethod(c *call) (*reply, error) {
	return nil, apierr.New(wire.CodeMethodNotAllowed, "", "the route takes %s", c.g.Writer.Header().Get("Allow"))
}
