// Package httpapi serves a node's HTTP API. It has the routes, the checks of a request, and handlers that parse the
// input, call an operation and render its result. The operations are in internal/write and internal/query, and the
// connections and their limits in internal/transport. The package does not depend on Raft or RocksDB, only on the
// interfaces Backend, View and Admin.
//
// README.md says which files make up each part, and where to begin reading. DESIGN.md follows a request through the
// layers, and says how to add a route.
//
// # A new field of a document
//
//  1. Return it. renderDocument and renderResultDocument in render.go fill wire.Document, after a read and after a
//     write, and search.go fills wire.Hit. Reads and searches don't use encoding/json, so also add the field to
//     appendDocument and appendHit in json.go, and to the document in json_test.go.
//  2. Export it, in exportLine (content.go), or an export and import would lose it. Export it only on request, like
//     saved_at, because an older snipctl can't import an export with a field that it doesn't know. Package files lists
//     the fields of the lines in fields.isNative.
//  3. Add it to the clients. The Go client uses package wire, and needs no change. The other two put a whole document
//     again when an update changes its text, and lose a field that they don't copy.
//     In clients/python/src/snipdb, see _data.py, and in _collection.py the sets of field names, put, _input, and the
//     copies in _change and _line. In clients/typescript/src, see index.d.ts and the copy in #change (collection.js);
//     build.sh then generates cjs. The console has internal/console/api.js and document.js.
//  4. Describe it in deploy/manual: CONCEPTS.md and DOCUMENTS.md.
//
// Package internal/julep has Julep's fixed set of fields, and needs no change.
//
// # A new filter operator
//
// The handlers and the Go and Python clients need no change. These places list operators: the description of the search
// in openapi.json, which is written by hand; the types in clients/typescript/src/index.d.ts, from which build.sh
// generates cjs; and the menu in internal/console/filter.js. The packages clients/python-langchain, python-langgraph
// and python-llamaindex translate their frameworks' operators into ours. Add what can be wrong with the operator to
// testdata/wrong-requests.txt.
package httpapi
