// Package snippet has the data types of snipdb: collections, documents, owners, snippets and vectors, with their limits
// and validation, and the filters that select documents. It is pure Go, so that the client and the CLI don't link
// RocksDB.
//
//	snippet.go    collections, owners, documents, snippets and listings; fieldorder.go sorts those by a field
//	key.go        document keys, for collections with ids per owner
//	vector.go     vectors
//	search.go     searches and their hits
//	usage.go      quotas and usage
//	meter.go      charging a read for the memory of its rows
//	limits.go     the limits of all these
//	validate.go   the checks of names, ids and texts
//	sum.go        the sums of the state checksum
//	metadata.go   canonical JSON and merge patches
//	selector.go   everything by which a query chooses documents: owners, ids, times and a filter
//	filter.go     parsing a filter into a tree of nodes
//	match.go      the kinds of nodes, and whether one holds for a document
//	shape.go      the operator $is, which only servers use
//	path.go       finding a field in canonical JSON
//	value.go      comparing numbers, texts and times; LIKE patterns
//	terms.go      the values of a document as the filter index in memory stores them
//	condition.go  a filter as that index evaluates it
//	fields.go     the keys of the stored field index, and a filter as ranges of these keys
//	groups.go     counting documents by the values of a field
//
// # A new filter operator
//
// A filter is evaluated in three ways, which must agree. An operator that can be written with existing nodes, as $nin
// is, needs only the first step and the last two. So does a test for a prefix, which is a LIKE pattern.
//
//  1. filter.go: parse it in filterParser.compare, and name it in operatorList.
//  2. match.go: add a type of node, with the methods holds, which defines what the operator means, and constant.
//  3. condition.go: add the method condition, for the filter index in memory (storage/search/filterindex).
//  4. fields.go: add the method lookup, for the stored field index. It may return nil, or too many documents.
//  5. filter.go: add the node to the type switch in Filter.Fields. The compiler doesn't check this one.
//  6. Test it in TestFiltersMatchMetadata, and add it to the random filters of storage/search/filterindex.
//  7. Describe it in deploy/manual/SEARCH.md.
//
// Servers send filters to each other as JSON, and each parses them again. So an operator needs no format level, and a
// server of an older release refuses it.
//
// # A new field of a document
//
// Add it to Document, with the JSON option omitzero: nodes send documents to each other as JSON. Its limit goes into
// limits.go, and its check into validate.go. If it counts toward a quota, add it to Document.HeaderBytes. If queries
// select by it, add it to Selector and Selector.Matches, and to Search and ListQuery with their Selector methods.
package snippet
