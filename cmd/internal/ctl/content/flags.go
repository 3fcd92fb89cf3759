package content

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// repeatableOwnerFlag is an OwnerFlag for a command that uses every owner given.
type repeatableOwnerFlag struct{ cli.OwnerFlag }

// Repeatable implements settings.Repeatable.
func (*repeatableOwnerFlag) Repeatable() {}

// addOwners declares --owners for a read that has --owner.
func addOwners(cmd *cobra.Command) {
	cmd.Flags().StringSlice("owners", nil, "only documents of these owners, as TYPE/ID; comma-separated or repeated")
	cmd.MarkFlagsMutuallyExclusive("owner", "owners")
}

// ownersOf returns the owners of --owners, or nil without that flag.
func ownersOf(cmd *cobra.Command) ([]wire.Owner, error) {
	texts, err := cmd.Flags().GetStringSlice("owners")
	if err != nil {
		return nil, err
	}
	var owners cli.OwnerFlag
	for _, text := range texts {
		if err := owners.Set(text); err != nil {
			return nil, cli.Usagef("--owners has %q: %v", text, err)
		}
	}
	return owners, nil
}

// addOwnerOfID declares --owner for a command that names documents by id.
func addOwnerOfID(cmd *cobra.Command, o *cli.OwnerFlag) {
	cmd.Flags().Var(o, "owner", "owner of the document, as TYPE/ID; needed if the collection has ids per owner")
}

// addPartialFlag declares --partial.
func addPartialFlag(cmd *cobra.Command, partial *bool) {
	cmd.Flags().BoolVar(partial, "partial", false, "leave out shards that are down, instead of failing")
}

// warnOfMissingShards tells the user which shards a partial result lacks, if any.
func warnOfMissingShards(p *display.Printer, missing []string) {
	if len(missing) > 0 {
		fmt.Fprintf(p.Stderr, "warning: the result lacks the documents of these shards, which are down: %s\n",
			display.Clean(strings.Join(missing, ", ")))
	}
}

// filterFlags are the flags that select documents.
type filterFlags struct {
	client.Filter
	owner cli.OwnerFlag
}

func (f *filterFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.Var(&f.owner, "owner", "only documents of this owner, as TYPE/ID")
	flags.StringVar(&f.Match, "filter", "",
		`only documents whose metadata matches this JSON: '{"lang":"en","year":{"$gte":2020}}'`)
	flags.StringToStringVar(&f.Metadata, "metadata", nil, "only documents with this metadata, as KEY=VALUE")
	f.addTimes(cmd)
}

func (f *filterFlags) addTimes(cmd *cobra.Command) {
	flags := cmd.Flags()
	formats := []string{time.RFC3339}
	flags.TimeVar(&f.CreatedSince, "created-since", time.Time{}, formats,
		"only documents created at or after this time, such as 2026-01-31T12:00:00Z")
	flags.TimeVar(&f.CreatedBefore, "created-before", time.Time{}, formats, "only documents created before this time")
	flags.TimeVar(&f.UpdatedSince, "updated-since", time.Time{}, formats,
		"only documents changed at or after this time, such as 2026-01-31T12:00:00Z")
	flags.TimeVar(&f.UpdatedBefore, "updated-before", time.Time{}, formats, "only documents changed before this time")
}

// set reports whether there is a filter.
func (f *filterFlags) set() bool { return len(f.owner) > 0 || f.hasConditions() }

// hasConditions reports whether there is a filter other than the owner.
func (f *filterFlags) hasConditions() bool {
	byCreated := !f.CreatedSince.IsZero() || !f.CreatedBefore.IsZero()
	byUpdated := !f.UpdatedSince.IsZero() || !f.UpdatedBefore.IsZero()
	return f.Match != "" || len(f.Metadata) > 0 || byCreated || byUpdated
}

func (f *filterFlags) filter() client.Filter {
	f.Owner = f.owner.One().OrAny()
	return f.Filter
}

// withOwners is like the method filter, but also applies the flag --owners.
func (f *filterFlags) withOwners(cmd *cobra.Command) (client.Filter, error) {
	owners, err := ownersOf(cmd)
	if owners != nil {
		f.Owners = client.Only(owners)
	}
	return f.filter(), err
}

// jsonFlag is a flag that takes JSON.
type jsonFlag json.RawMessage

// Type is shown in the help text.
func (j *jsonFlag) Type() string { return "json" }

func (j *jsonFlag) String() string { return string(*j) }

// Set implements pflag.Value.
func (j *jsonFlag) Set(text string) error {
	if !json.Valid([]byte(text)) {
		return errors.New(`it is not JSON; for example '{"lang":"en"}'`)
	}
	*j = jsonFlag(text)
	return nil
}

// writeFlags are the flags of every command that writes one thing.
type writeFlags struct {
	ifRevision uint64
	ifAbsent   bool
	key        string
	wait       bool
}

func (w *writeFlags) add(cmd *cobra.Command, absent bool) {
	f := cmd.Flags()
	f.Uint64Var(&w.ifRevision, "if-revision", 0, "fail unless the document has this revision")
	f.StringVar(&w.key, "idempotency-key", "", "apply the write once, however often it is sent with this key")
	if absent {
		f.BoolVar(&w.ifAbsent, "if-absent", false, "fail if it already exists")
		cmd.MarkFlagsMutuallyExclusive("if-absent", "if-revision")
	}
}

func (w *writeFlags) addWait(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&w.wait, "wait", false, "wait until the texts can be found by meaning, too")
}

func (w *writeFlags) options() []client.WriteOption {
	var opts []client.WriteOption
	if w.ifRevision > 0 {
		opts = append(opts, client.IfMatch(w.ifRevision))
	}
	if w.ifAbsent {
		opts = append(opts, client.IfAbsent())
	}
	if w.key != "" {
		opts = append(opts, client.IdempotencyKey(w.key))
	}
	if w.wait {
		opts = append(opts, client.WaitEmbedded())
	}
	return opts
}

// ifGiven returns a flag's value for an optional field of a request, or nil if the user hasn't set the flag.
func ifGiven[T any](f *pflag.FlagSet, name string, value T) *T {
	if !f.Changed(name) {
		return nil
	}
	return &value
}
