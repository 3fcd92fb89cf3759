// Package rocks has all calls into RocksDB, with the C++ that its C API lacks, and RocksDB's options. It knows the
// column families, but nothing about their rows. All C memory is made and freed here.
package rocks

import _ "github.com/snipdb/snipdb/storage/requires-gcc-and-rocksdb-7.8" // says so if they are missing

// The column families, as indexes of familyNames. RocksDB has its own numbers.
const (
	Meta = iota
	Docs
	Listing
	Idempotency
	SnippetMeta
	Text
	Vectors
	Words
	FamilyCount
)

// familyNames are the names in RocksDB. Every RocksDB database has a family "default", which is
// used for meta.
var familyNames = [FamilyCount]string{
	"default", "docs", "listing", "idempotency", "snippet_meta", "snippet_text", "embeddings", "words",
}

// FamilyName returns the name of a family as users see it.
func FamilyName(cf int) string {
	if cf == Meta {
		return "meta"
	}
	return familyNames[cf]
}
