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
// The package needs cgo and RocksDB 7 (Debian 12: librocksdb-dev), which it
// calls through internal/rocks. Layout, invariants and decisions are
// in DESIGN.md, and README.md says which files make up each part.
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
