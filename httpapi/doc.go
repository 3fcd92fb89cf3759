// Package httpapi serves a node's HTTP API. It has the routes, the checks of a request, and handlers that parse the
// input, call an operation and render its result. The operations are in internal/write and internal/query, and the
// connections and their limits in internal/transport. The package does not depend on Raft or RocksDB, only on the
// interfaces Backend, View and Admin.
//
// Start reading at the table of routes (routes.go). serve.go has the path of every request: its checks, its handler and
// its response. Handlers are in files that are named after their subject, such as documents.go and search.go.
// DESIGN.md lists all files, follows a request through the layers, and says how to add a route.
//
// # A new field of a document
//
//  1. Add it to the structs of package wire.
//  2. Validate it and put it into the command, in package internal/write. Imports and uploads take the same path.
//  3. Return it. renderDocument and renderResultDocument in render.go fill wire.Document, after a read and after a
//     write, and search.go fills wire.Hit. Reads and searches don't use encoding/json, so also add the field to
//     appendDocument and appendHit in json.go, and to their test.
//  4. Export it, in exportLine (content.go), or an export and import would lose it. isOlderSnipctl shows how to keep it
//     from a client that would refuse its own export. Package importer lists the fields of an export in
//     fields.isNative.
//  5. Copy it where package qdrant rewrites a document. Package internal/julep has Julep's fixed set of fields.
//  6. Update openapi.json: go test ./httpapi -run OpenAPI -update.
//  7. Add it to the clients. The Go client uses package wire, and needs no change. Python has _data.py and
//     _collection.py in clients/python/src/snipdb. TypeScript has index.d.ts and collection.js in
//     clients/typescript/src, from which build.sh generates cjs. The console shows documents in console/document.js.
//
// # A new filter operator
//
// Filters pass through the API as JSON, and snippet.ParseFilter parses them, so the server's handlers and the Go and
// Python clients need no change. These places list operators: the description of the search in openapi.json, which is
// written by hand; the types in clients/typescript/src/index.d.ts; and the menu in console/filter.js. The packages
// clients/python-langchain, python-langgraph and python-llamaindex translate their frameworks' operators into ours, as
// does package qdrant. Add what can be wrong with the operator to testdata/wrong-requests.txt.
package httpapi
