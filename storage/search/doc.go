// Package search executes queries: it finds the best snippets of one view of a database by text, by vector or by both,
// applies the filter, and reads the hits. Package rank fuses and orders what it finds. It knows no keys or column
// families: all that it gets of the database is a View.
//
//	sources.go     what a search needs of the database
//	search.go      Begin, and the steps of a search in one shard
//	shard.go       the same steps as one shard's part of a distributed search (rank.Shard)
//	filter.go      pre-filtering and post-filtering
//	selection.go   the snippets that a filter keeps
//	operators.go   +required and -excluded as a filter for the vectors
//	text.go        the best hits by text, and typos
//	vectors.go     the best hits by vector: exact, approximate, or without the cache
//	fusion.go      the vector scores that a hybrid search fuses
//	ties.go        the order of hits with equal scores
//	ranked.go      the searcher as a rank.Source
//	places.go      the documents and indexes of candidates, for ranking by context
//	period.go      searches within a period, for the boost by time
//	understand.go  the speakers and dates that a query names
//	speakers.go    the reads that show whether a label is a speaker
//	length.go      the lengths of long turns
//	sections.go    the headings that a query names
//	relevance.go   the relevance of a hit; mixups.go caps it where a name misleads
//	hits.go        reading the texts and documents of hits
//	neighbors.go   the snippets around a hit, and its page
//
// Nothing here knows the operators of a filter: View.Select and snippet.Selector.Matches evaluate them.
//
// # A new field of a document
//
// A hit includes the whole snippet.Document, so returning a new field needs no change here. But a field that affects
// the order of hits must reach package rank in two ways. With one shard, ranked.go provides the field. With several
// shards, the field travels in rank.Candidate, which shard.go fills and cluster/shards/internal/searchrpc encodes.
package search
