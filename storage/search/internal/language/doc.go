// Package language is the search engine's only interface to the heuristics about natural language: dates, speakers,
// names and facts. It classifies texts. It knows no index, score or shard: packages text, rank and search decide what
// follows from its answers. DESIGN.md has the reasons and the limits.
//
//	turns.go     the index terms of a turn of a conversation, and their statistics
//	length.go    the length of a long turn
//	question.go  the speakers and dates of a query
//	traits.go    how a snippet relates to those; subject.go recognizes statements
//	names.go     whether a name makes a match misleading
package language
