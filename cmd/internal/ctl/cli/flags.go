package cli

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

type choice struct {
	value *string
	of    []string
}

// OneOf returns a flag that takes one of a few words. standard is its default.
func OneOf(value *string, standard string, of ...string) pflag.Value {
	*value = standard
	return &choice{value, of}
}

// Type is shown in the help text.
func (c *choice) Type() string { return "string" }

func (c *choice) String() string { return *c.value }

// Set implements pflag.Value.
func (c *choice) Set(text string) error {
	if !slices.Contains(c.of, text) {
		return fmt.Errorf("it must be one of %s", strings.Join(c.of, ", "))
	}
	*c.value = text
	return nil
}

// OwnerFlag has the owners that were given as TYPE/ID.
type OwnerFlag []wire.Owner

// Type is shown in the help text.
func (o *OwnerFlag) Type() string { return "TYPE/ID" }

func (o *OwnerFlag) String() string { return "" }

// Set implements pflag.Value.
func (o *OwnerFlag) Set(text string) error {
	kind, id, ok := strings.Cut(text, "/")
	if !ok || kind == "" || id == "" {
		return errors.New("it must be TYPE/ID, for example agent/a1")
	}
	*o = append(*o, wire.Owner{Type: kind, ID: id})
	return nil
}

// One returns the owner of a flag that takes only one; nil if it isn't set.
func (o *OwnerFlag) One() *wire.Owner {
	if len(*o) == 0 {
		return nil
	}
	return &(*o)[len(*o)-1]
}

// ReadFlags are the flags of every command that reads.
type ReadFlags struct {
	consistency  string
	maxStaleness time.Duration
	minIndex     uint64
	isSet        func(flag string) bool
}

// Add declares the flags, with a default level.
func (r *ReadFlags) Add(cmd *cobra.Command, level string) {
	f := cmd.Flags()
	r.isSet = f.Changed
	f.Var(OneOf(&r.consistency, level, "local", "bounded", "session", "linearizable"), "consistency",
		"local, bounded, session or linearizable")
	f.DurationVar(&r.maxStaleness, "max-staleness", time.Second, "with --consistency bounded: how old the data may be")
	f.Uint64Var(&r.minIndex, "min-index", 0, "the log index that the response must include; implies --consistency session")
}

// Options returns the options of a read.
func (r *ReadFlags) Options() []client.ReadOption {
	return []client.ReadOption{client.WithConsistency(r.Level())}
}

// Level returns the consistency that the flags ask for.
func (r *ReadFlags) Level() client.Consistency {
	if r.minIndex > 0 && !r.isSet("consistency") {
		return client.AtIndex(r.minIndex)
	}
	switch r.consistency {
	case "local":
		return client.Local()
	case "bounded":
		return client.Bounded(r.maxStaleness)
	case "session":
		return client.AtIndex(r.minIndex)
	default:
		return client.Linearizable()
	}
}

// sizeFlag is a number of bytes, with an optional unit.
type sizeFlag uint64

// Type is shown in the help text.
func (s *sizeFlag) Type() string { return "size" }

func (s *sizeFlag) String() string { return strconv.FormatUint(uint64(*s), 10) }

var sizeUnits = map[string]uint64{
	"": 1, "b": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
}

// Set implements pflag.Value.
func (s *sizeFlag) Set(text string) error {
	unit := strings.TrimLeft(text, "0123456789")
	n, err := strconv.ParseUint(strings.TrimSuffix(text, unit), 10, 63)
	factor := sizeUnits[strings.ToLower(strings.TrimSpace(unit))]
	if err != nil || factor == 0 || n > math.MaxInt64/factor {
		return errors.New("it must be a whole number of bytes, or a size such as 500KB or 10MiB")
	}
	*s = sizeFlag(n * factor)
	return nil
}

// QuotaFlags are the flags that set a collection's quota, or the default quota.
type QuotaFlags struct {
	flags     *pflag.FlagSet
	prefix    string // of the flags' names
	documents uint64
	bytes     sizeFlag
}

// Add declares the flags, with a prefix before their names.
func (q *QuotaFlags) Add(f *pflag.FlagSet, prefix string) {
	q.flags = f
	q.prefix = prefix
	f.Uint64Var(&q.documents, prefix+"quota-documents", 0, "most documents of each owner; 0 for no limit")
	f.Var(&q.bytes, prefix+"quota-bytes", "most bytes of each owner, such as 10MiB; 0 for no limit")
}

func (q *QuotaFlags) has(resource string) bool {
	return q.flags.Changed(q.prefix + "quota-" + resource)
}

// Given reports whether any of the flags was given.
func (q *QuotaFlags) Given() bool { return q.has(wire.ResourceDocuments) || q.has(wire.ResourceBytes) }

// Quota returns the quota to send for a collection; nil if no flag was given.
func (q *QuotaFlags) Quota(ctx context.Context, cl *client.Client, collection string) (*wire.Quota, error) {
	if !q.Given() {
		return nil, nil
	}
	return q.Over(func() (*wire.Quota, error) {
		c, _, err := cl.GetCollection(ctx, collection, remote.Linearizable)
		if client.IsNotFound(err) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		return c.Quota, nil
	})
}

// Over returns the quota of the flags. The API replaces the whole quota, so a limit without a flag is taken from the
// current one, which may be nil.
func (q *QuotaFlags) Over(current func() (*wire.Quota, error)) (*wire.Quota, error) {
	hasDocuments := q.has(wire.ResourceDocuments)
	hasBytes := q.has(wire.ResourceBytes)
	var quota wire.Quota
	if !hasDocuments || !hasBytes {
		now, err := current()
		if err != nil {
			return nil, fmt.Errorf("read the current quota: %w", err)
		}
		if now != nil {
			quota = *now
		}
	}
	if hasDocuments {
		quota.Documents = q.documents
	}
	if hasBytes {
		quota.Bytes = uint64(q.bytes)
	}
	return &quota, nil
}
