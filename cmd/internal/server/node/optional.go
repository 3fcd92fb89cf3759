package node

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/fsm/snapshot"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A released interface can't get another method, so its users look up newer methods by a type assertion, and go without
// the feature if one is missing. This file asserts at compile time that the node's parts have those methods. It repeats
// the interfaces that aren't exported; TestOptionalMethodsAreAssertedAtCompileTime keeps the copies equal. Types that
// the node can't name have their assertions in their own packages, and the embedders in httpapi/optional_test.go.

// What httpapi looks for in its Backend.
var _ interface {
	RefreshTokens(context.Context) error
	DefaultQuota() *command.Quota
	FormatLevel() uint32
	RequireLevel(ctx context.Context, level uint32) error
} = (*backend)(nil)

// What httpapi looks for in its Admin.
var _ interface {
	Scheduled() string
	Report(ctx context.Context, only, store string) (*wire.Report, error)
} = (*admin)(nil)

// What cluster/embedder looks for in its Node.
var _ interface {
	WaitApplied(ctx context.Context, index uint64) error
	IsDefaultShard() bool
	CollectionInShards(ctx context.Context, name string) ([]*snippet.Collection, error)
	ProposeInAllShards(ctx context.Context, m *command.Mutation) (*command.Result, error)
} = embedderNode{}

// What cluster/embedder looks for in its State.
var _ interface {
	FindSnippets(ctx context.Context, coll uint32, from, to uint64,
		match func(title string, text []byte) bool, found func(*snippet.Document, *snippet.Snippet)) error
	WithoutVector(ctx context.Context, c *snippet.Collection, from, to uint64) ([]snippet.NumberedText, error)
	WithWaitingVector(ctx context.Context, c *snippet.Collection, from, to uint64,
		found func(snippet.NumberedText, snippet.Vector)) error
} = (*fsm.View)(nil)

// What httpapi looks for in the Reranker. Only a model in the process has a known vocabulary.
var _ interface {
	CanRead(text string) bool
	Readable(text string) string
} = (*bert.CrossEncoder)(nil)

// What cluster looks for in the reader of a snapshot.
var _ interface{ SnapshotIndex() uint64 } = (*snapshot.Reader)(nil)

// What cluster/shards looks for in its State, and in the views and searches that it keeps between two RPCs.
var (
	_ interface {
		DefaultQuota() *command.Quota
		WaitApplied(ctx context.Context, index uint64) error
	} = shardState{}

	_ shards.View        = view{}
	_ shards.LocalSearch = localSearch{}
)

// Package cluster replaces a lost snapshot with this.
var _ interface {
	SnapshotApplied() (snapshot raft.FSMSnapshot, index, term uint64, err error)
} = (*fsm.FSM)(nil)
