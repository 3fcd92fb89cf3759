package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Consistency is how fresh a read must be. Use Local, Bounded, AtIndex or
// Linearizable; with the zero value in WithConsistency, the node uses its default.
type Consistency struct {
	// Level is "local", "bounded", "session" or "linearizable".
	Level string
	// MaxStaleness is for "bounded", MinIndex for "session".
	MaxStaleness time.Duration
	MinIndex     uint64
}

// The levels of Consistency.
const (
	LevelLocal        = "local"
	LevelBounded      = "bounded"
	LevelSession      = "session"
	LevelLinearizable = "linearizable"
)

// Local reads the current state of whichever node answers. It may be stale.
func Local() Consistency { return Consistency{Level: LevelLocal} }

// Bounded reads a state that is at most d old.
func Bounded(d time.Duration) Consistency { return Consistency{Level: LevelBounded, MaxStaleness: d} }

// AtIndex is the level "session". It reads a state that includes the client's own writes, and the log entry with the
// given index, which may be 0 or the Meta.Index of another client's call.
func AtIndex(index uint64) Consistency { return Consistency{Level: LevelSession, MinIndex: index} }

// Linearizable reads a state that includes every write acknowledged before the read
// began. It is the default.
func Linearizable() Consistency { return Consistency{Level: LevelLinearizable} }

// level returns the level that c asks for, or "". MinIndex alone means "session".
func (c Consistency) level() string {
	if c.Level == "" && c.MinIndex > 0 {
		return LevelSession
	}
	return c.Level
}

func (c Consistency) validate() error {
	switch c.Level {
	case "", LevelLocal, LevelSession, LevelLinearizable:
		return nil
	case LevelBounded:
		if c.MaxStaleness <= 0 {
			return errors.New("client: consistency bounded needs a MaxStaleness above zero")
		}
		return nil
	}
	return fmt.Errorf("client: consistency must be one of local, bounded, session, linearizable, it is %q", c.Level)
}

// addTo sets the query parameters. Without a level, the node uses its default.
func (c Consistency) addTo(q url.Values) {
	switch c.level() {
	case LevelBounded:
		q.Set(wire.ParamMaxStaleness, c.MaxStaleness.String())
	case LevelSession:
		q.Set(wire.ParamMinIndex, strconv.FormatUint(c.MinIndex, 10))
	case "":
		return
	}
	q.Set(wire.ParamConsistency, c.level())
}

// callConfig holds the options of one call.
type callConfig struct {
	consistency    Consistency
	hasConsistency bool
	embeddings     string
	endpoint       string
	key            string
	noKey          bool
	ifMatch        *uint64
	ifPresent      bool
	ifAbsent       bool
	force          bool
	waitEmbedded   bool
	noCreate       bool
	create         bool
	newMetadata    json.RawMessage
	owner          *wire.Owner
}

// ReadOption is an option of a read.
type ReadOption interface{ applyRead(*callConfig) }

// WriteOption is an option of a write.
type WriteOption interface{ applyWrite(*callConfig) }

// CallOption is an option of both reads and writes.
type CallOption interface {
	ReadOption
	WriteOption
}

type (
	readOption  func(*callConfig)
	writeOption func(*callConfig)
	callOption  func(*callConfig)
)

func (f readOption) applyRead(c *callConfig)   { f(c) }
func (f writeOption) applyWrite(c *callConfig) { f(c) }
func (f callOption) applyRead(c *callConfig)   { f(c) }
func (f callOption) applyWrite(c *callConfig)  { f(c) }

// The encodings that WithEmbeddings takes.
const (
	AsNumbers = "array"
	AsBase64  = "base64"
)

// WithConsistency sets the consistency of a read, overriding Options.Consistency. Status,
// Members and Consistency report what one node knows and don't accept it.
func WithConsistency(c Consistency) ReadOption {
	return readOption(func(cfg *callConfig) { cfg.consistency, cfg.hasConsistency = c, true })
}

// WithEmbeddings includes the vectors in the response, AsNumbers or AsBase64.
// SnippetVector decodes both.
func WithEmbeddings(form string) ReadOption {
	return readOption(func(cfg *callConfig) { cfg.embeddings = form })
}

// OnEndpoint sends the call to the node at this base URL and to no other. It need
// not be one of the client's endpoints.
func OnEndpoint(endpoint string) CallOption {
	return callOption(func(cfg *callConfig) { cfg.endpoint = endpoint })
}

// IfMatch makes a write fail unless the document has this revision.
func IfMatch(revision uint64) WriteOption {
	return writeOption(func(cfg *callConfig) { cfg.ifMatch = &revision })
}

// IfPresent makes a write fail unless its object exists.
func IfPresent() WriteOption { return writeOption(func(cfg *callConfig) { cfg.ifPresent = true }) }

// IfAbsent makes a write fail if its object exists.
func IfAbsent() WriteOption { return writeOption(func(cfg *callConfig) { cfg.ifAbsent = true }) }

// IdempotencyKey sets the write's key instead of letting the client generate one,
// for example to retry a write after the program has restarted. A key is 1 to 128
// visible ASCII characters.
func IdempotencyKey(key string) WriteOption {
	return writeOption(func(cfg *callConfig) { cfg.key = key })
}

// WithoutIdempotencyKey sends no key. That saves the nodes a row, but the write is
// not retried once it may have been sent.
func WithoutIdempotencyKey() WriteOption {
	return writeOption(func(cfg *callConfig) { cfg.noKey = true })
}

// Force lets RemoveMember remove a node even if the remaining reachable voters are
// not a quorum. The cluster then accepts no writes until enough voters are back.
// It lets RemoveShard give up a shard. Other calls ignore it.
func Force() WriteOption { return writeOption(func(cfg *callConfig) { cfg.force = true }) }

// WaitEmbedded makes a write return only when its texts have their vectors, so that vector searches find them. The call
// keeps waiting as long as new vectors arrive: the first must come within Options.AttemptTimeout, and each further one
// within Options.Timeout. The context's deadline limits the total wait, and so does Options.Timeout if you have set it
// explicitly.
//
// If the wait ends early, or the collection has no embedder, the write is still stored. Meta.Status is then 202, and
// there is a warning: see Options.OnWarning.
func WaitEmbedded() WriteOption {
	return writeOption(func(cfg *callConfig) { cfg.waitEmbedded = true })
}

// NoCreateCollection makes a write fail, with an error that matches IsNotFound, rather than create its collection. So
// a late write can't bring back a deleted collection. It is for the calls that can create one: PutDocument,
// CreateDocument, Batch and ImportFile.
func NoCreateCollection() WriteOption {
	return writeOption(func(cfg *callConfig) { cfg.noCreate = true })
}

// CreateIfMissing makes AppendSnippets create the document if it doesn't exist, with the snippets and with metadata,
// which may be nil. An existing document keeps its own metadata. The call may then make several writes, so it takes
// neither IdempotencyKey nor a condition such as IfMatch. Other calls ignore this option.
func CreateIfMissing(metadata json.RawMessage) WriteOption {
	return writeOption(func(cfg *callConfig) {
		cfg.create = true
		cfg.newMetadata = metadata
	})
}

func readConfig(opts []ReadOption) *callConfig {
	cfg := &callConfig{}
	for _, o := range opts {
		o.applyRead(cfg)
	}
	return cfg
}

func writeConfig(opts []WriteOption) *callConfig {
	cfg := &callConfig{}
	for _, o := range opts {
		o.applyWrite(cfg)
	}
	return cfg
}

// conditions sets If-Match and If-None-Match.
func (cfg *callConfig) conditions(h http.Header) error {
	n := 0
	set := func(is bool, name, value string) {
		if is {
			n++
			h.Set(name, value)
		}
	}
	if cfg.ifMatch != nil {
		if *cfg.ifMatch == 0 { // probably from a document that wasn't read
			return errors.New("client: revisions begin at 1: leave out IfMatch(0), or pass IfAbsent")
		}
		set(true, "If-Match", `"`+strconv.FormatUint(*cfg.ifMatch, 10)+`"`)
	}
	set(cfg.ifPresent, "If-Match", "*")
	set(cfg.ifAbsent, "If-None-Match", "*")
	if n > 1 {
		return errors.New("client: at most one of IfMatch, IfPresent and IfAbsent may be given")
	}
	return nil
}

// Meta is the metadata of a response. If the call fails, it holds what is known.
type Meta struct {
	// Index is the log index of a write, or of the state that a read saw. Term is
	// its Raft term.
	Index, Term uint64
	// Node is the id of the node that answered and Cluster that of its cluster.
	// ForwardedBy is the follower that forwarded the write to the leader, if any.
	Node, Cluster, ForwardedBy string
	// Replayed is set if an earlier attempt with the same key had been applied.
	Replayed bool
	// Vectors counts the vectors of a write that the collection could not simply take.
	Vectors wire.VectorReport
	// Warning describes a likely problem and says what to do. It is set if the call expected texts to be embedded but
	// the collection has no embedder, if WaitEmbedded ended early, or if OrderBy seems to have been used by mistake for
	// Order, as in OrderBy: "-created_at".
	Warning string
	// WarningCodes has the codes of what Warning says, such as wire.WarningNoEmbedder or WarningWaitEnded.
	WarningCodes []string
	// Attempts is the number of requests sent, Endpoint where the last one went.
	Attempts int
	Endpoint string
	Status   int
	// ETag is the revision in quotes, also if a proxy has changed the server's tag.
	ETag      string
	RequestID string
}
