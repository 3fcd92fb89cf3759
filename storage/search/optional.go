package search

import "github.com/snipdb/snipdb/storage/rank"

// Package rank looks up this method of its Source by a type assertion. Without it, recency would ignore renewals.
var _ interface {
	Written(hit rank.Scored) (int64, error)
} = ranked{}
