package search

import "github.com/snipdb/snipdb/storage/rank"

// Package rank looks up these methods of its Source by type assertions. Without them, recency would ignore renewals,
// and long turns would keep their scores.
var _ interface {
	Written(hit rank.Scored) (int64, error)
	LongTurnWords(hit rank.Scored) (int, error)
} = ranked{}
