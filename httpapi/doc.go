// Package httpapi serves a node's HTTP API. It has the routes, the checks of a request, and handlers that parse the
// input, call an operation and render its result. The operations are in internal/write and internal/query, and the
// connections and their limits in internal/transport. The package does not depend on Raft or RocksDB, only on the
// interfaces Backend, View and Admin.
//
// Start reading at the table of routes (routes.go). DESIGN.md follows a request through the layers.
package httpapi
