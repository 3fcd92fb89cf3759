// Package storage keeps the replicated state of a node in RocksDB: documents,
// snippets and vectors with their listings, the exactly-once rows, and the
// small system rows of the state machine. It knows nothing of Raft but the
// Position that every commit carries.
//
// A Store holds the live database of a node and its directory. One goroutine,
// the state machine, makes a Batch, which reads its own writes, and commits
// it with a position; data and position are one atomic write, and there is no
// other way to write replicated state. Readers take a View, which is one
// state, for one request. A Checkpoint is a copy by hard links; Store.Install
// verifies a checkpoint that came from elsewhere and puts it in the place of
// the live database, while readers of the old one finish.
//
//	shared, err := storage.NewShared(opts)        // once per process
//	store, err := storage.OpenStore(dir, opts, shared)
//	db, release := store.DB()
//	batch := db.NewBatch()
//	err = batch.PutDocument(collection.ID, document, nil)
//	err = db.Commit(batch, storage.Position{Index: 7, Term: 2})
//	batch.Destroy()
//	release()
//	view, err := store.View()
//	page, err := view.Documents(ctx, collection.ID, snippet.ListQuery{})
//	view.Close()
//
// The package needs cgo and RocksDB 7 (Debian 12: librocksdb-dev); all C
// memory is made and freed in native.go. Layout, invariants and decisions are
// in DESIGN.md.
//
// # Files
//
// The database:
//
//	store.go       the directory, and replacing its live database
//	db.go          one database: opening, commits and checkpoints
//	pins.go        counting the users of a database
//	options*.go    RocksDB's options; shared.go has what several databases share
//	memory.go      the sizes of the caches, and changing them
//	native*        the calls into RocksDB, and the C++ that its C API lacks
//	stats.go       statistics, with counters.go
//	space.go       writes that wait on a full disk
//	damage.go      reads that keep failing
//	reclaim_tombstones.go  compacting the ranges that are mostly tombstones
//	reclaim*.go    giving the space of deleted data back
//	purge.go       removing deleted rows from all files
//
// The rows:
//
//	keys.go        column families and keys
//	record.go      values, with record.proto
//	level.go       format levels
//	batch*.go      writing; overlay.go lets a batch read its own writes
//	view_sizes.go       the reads with which the leader estimates the cost of a command
//	view.go        reading by key; view_cache.go has what the views between two commits share
//	list.go        listings of documents, with cursor.go; list_turns.go has how they wait for CPU time
//	list_field.go  listings in the order of a metadata field
//	list_owners.go listings of several owners
//	fields.go      the stored field index
//	feedrows.go    the change feed
//	usage.go       what each owner stores
//	idindex.go     the id index of a cluster of several shards
//	migrate.go     the scans of a slot migration
//	unembedded.go  the texts that still need a vector
//	statehash.go   the state checksum
//	*verify*.go    checking all rows against each other
//
// Searches and their indexes:
//
//	search.go      what package search gets of the database
//	search_hitrows.go     reading the rows of hits through internal/rowcache
//	search_select.go      finding the documents that a snippet.Selector chooses
//	search_indexed.go     what a commit tells the indexes
//	search_textrows.go    the database as internal/textindex sees it
//	search_vectorrows.go  the database as internal/vectorcache sees it
//	search_filterrows.go  the database as internal/docindex sees it
//
// # A new field of a document
//
// Document.RenewedMs is an example to follow. The field must stay zero below its format level (level.go), so that nodes
// of both releases store the same bytes.
//
//  1. Add it to DocumentRecord in record.proto, run `make proto`, and copy it in DocumentRecord.set and decodeDocument
//     (record.go). The state checksum then covers it.
//  2. Record its bytes in a golden file of the new level (keys_test.go), and in the table of DESIGN.md if it has rows
//     of its own.
//  3. Only if documents are listed or selected by it: give its listing a kind in keys.go, and keep the rows in
//     PutDocument and DeleteDocument (batch_docs.go). Read them in list.go, with cursor.go, or in candidateIDs
//     (search_select.go).
//
// # A new step in a slot's migration
//
// A new kind of row needs a key in keys.go, a line in the table of DESIGN.md, and a scan in migrate.go that can go on
// from a cursor, like View.EachIDEntry. Make it a kind of listing: Batch.DeleteCollection and the state checksum then
// cover it.
package storage

import _ "github.com/snipdb/snipdb/storage/requires-gcc-and-rocksdb-7.8" // says so if they are missing
