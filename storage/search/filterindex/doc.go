// Package filterindex turns a filter into a bitmap of documents, from an inverted index in memory.
//
// A collection gets its index when a query first filters it, so collections that nobody filters cost neither memory nor
// time. The index is derived state: each node loads its own from the database in the background, and commits keep it up
// to date. While a collection has no index, package storage evaluates filters by reading documents.
//
// The index is append-only, with multi-version concurrency control. Each version of a document is a row. A change
// appends a row and marks the previous row as dead, both with the index of the commit. A query reads a Snapshot, which
// has exactly the rows of its view's position, however many commits follow. Dead rows stay until the index is loaded
// again.
//
// Each distinct value of a field is a term (snippet.Term). The index has both directions: the posting list of each
// term, for queries on many documents, and the terms of each row (a forward index), for queries on few, such as those
// of one owner. Ids and owners are terms of two fields that no metadata can name.
//
// Invariant D1: a commit is in the index before it is in the database, so an index is never older than a view.
//
//	indexes.go   the indexes of all collections, and their memory limit
//	load.go      loading an index in the background
//	retry.go     when an index that didn't fit is tried again
//	changes.go   what a commit tells the indexes
//	index.go     the index of one collection, and how it grows
//	snippets.go  the snippet numbers of rows
//	snapshot.go  the index as one view sees it
//	evaluate.go  evaluating a filter
//	bitmap.go    bitmaps of rows and of snippets
//	frequent.go  the bitmaps that frequent values keep
//	matches.go   what a query gets: snippet numbers, a page of ids, or counts
//	places.go    a page in the order of a field
//	sorted.go    the rows that are kept in such orders
//
// # A new filter operator
//
// Add it to the random filters in select_test.go, where TestSnapshotsEqualAScan compares the index with
// snippet.Selector.Matches. Only a new snippet.Op needs code: in Snapshot.compile, Snapshot.test and Snapshot.evaluate
// (evaluate.go), and in combineFrequent (frequent.go).
//
// # A new field of a document
//
// It matters here only if a snippet.Selector tests it or a listing is ordered by it. RenewedMs is an example to follow:
//
//   - index.go: a slice in columns, which appendRow fills and bytesPerRow counts.
//   - changes.go: a comparison in sameInIndex. Without it, a change of that field alone never reaches the index.
//     Add a row to TestAChangeOfOneFieldReachesTheIndex.
//   - evaluate.go: the test of the selector, as in keepPeriods; or matches.go: the sort key in Page.
package filterindex
