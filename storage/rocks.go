package storage

import (
	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/search/searchqueue"
)

// The column families, and the flags of a scan.
const (
	cfMeta        = rocks.Meta
	cfDocs        = rocks.Docs
	cfListing     = rocks.Listing
	cfIdempotency = rocks.Idempotency
	cfSnippetMeta = rocks.SnippetMeta
	cfText        = rocks.Text
	cfVectors     = rocks.Vectors
	cfWords       = rocks.Words
	familyCount   = rocks.FamilyCount
	scanReverse   = rocks.Reverse
	scanPast      = rocks.Past
	scanKeysOnly  = rocks.KeysOnly
)

const mib = 1 << 20

// These names of package rocks are for the other layers, which can't import it. They are described there.
type (
	Profile       = rocks.Profile
	OptionValue   = rocks.OptionValue
	OptionDefault = rocks.OptionDefault
	Detail        = rocks.Detail
	Counters      = rocks.Counters
	SharedStats   = rocks.SharedStats
	FamilyStats   = rocks.FamilyStats
)

const (
	Small   = rocks.Small
	Default = rocks.Default
	Levels  = rocks.Levels
)

var (
	OptionDefaults = rocks.OptionDefaults
	LinkedVersion  = rocks.LinkedVersion
	LiveObjects    = rocks.LiveObjects
	WaitForSpace   = rocks.WaitForSpace
	AwaitSpace     = rocks.AwaitSpace
	SpaceNow       = rocks.SpaceNow
	OutOfSpace     = rocks.OutOfSpace
	ErrNoSpace     = rocks.ErrNoSpace
)

// Shared is what the databases of one process share: RocksDB's memory, and the queues of searches. Close it after the
// last database was opened, before or after that database is closed.
type Shared struct {
	*rocks.Shared
	// searchPermits is nil without Options.NewSearchQueue. Package search then uses its own.
	searchPermits SearchQueue
	// snippetPermits is the queue of searchqueue.ListedSnippets, or nil likewise.
	snippetPermits SearchQueue
	// scansDuringLoads is the queue of searchqueue.ScansDuringLoads.
	scansDuringLoads SearchQueue
}

// NewShared makes the shared parts from the options' memory budget.
func NewShared(o Options) (*Shared, error) {
	r, err := o.resolve()
	if err != nil {
		return nil, err
	}
	s := &Shared{Shared: rocks.NewShared(r), scansDuringLoads: searchqueue.ScansDuringLoads.New(o.NewSearchQueue)}
	if o.NewSearchQueue != nil {
		s.searchPermits = searchqueue.Ranking.New(o.NewSearchQueue)
		s.snippetPermits = searchqueue.ListedSnippets.New(o.NewSearchQueue)
	}
	return s, nil
}

// Close frees the shared parts. It may be called again, and on nil.
func (s *Shared) Close() {
	if s != nil {
		s.Shared.Close()
	}
}
