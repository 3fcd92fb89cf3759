package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/ingest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/atomicfile"
)

// filterFlags are the flags that select documents.
type filterFlags struct {
	client.Filter
	owner ownerFlag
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

// refuseEmpty is for a change or deletion. It refuses a flag whose value a client.Filter takes for no condition, such
// as that of an unset variable, because the command would then cover too many documents.
func (f *filterFlags) refuseEmpty(cmd *cobra.Command) error {
	for name, empty := range map[string]bool{
		"filter":         f.Match == "",
		"created-before": f.CreatedBefore.IsZero(),
		"updated-before": f.UpdatedBefore.IsZero(),
	} {
		if empty && cmd.Flags().Changed(name) {
			return usagef("--%s is empty or zero: give it a value, or leave it out", name)
		}
	}
	return nil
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
	f.Owner = f.owner.one()
	return f.Filter
}

func (a *app) exportCommand() *cobra.Command {
	var (
		read       readFlags
		filter     filterFlags
		after      string
		afterOwner ownerFlag
		partial    bool
	)
	cmd := &cobra.Command{
		Use:   "export COLLECTION [FILE|-]",
		Short: "Export documents as NDJSON",
		Long: `Writes documents with their snippets and vectors, one JSON object per line, to FILE or
standard output. "snipctl import" reads them back. The export is a consistent snapshot. It doesn't
have the collection's settings, so the command prints how to create one with the same. If the
collection has ids per owner, a quota or points, they go to FILE` + ingest.SettingsSuffix + ` instead,
from which "snipctl import" creates the collection.

  snipctl export notes notes.ndjson

The data goes to FILE.partial, which is renamed when it is complete. If the export breaks
off, it prints how to continue.`,
	}
	read.add(cmd, client.LevelLinearizable)
	filter.add(cmd)
	cmd.Flags().StringVar(&after, "after", "", "start after this id")
	cmd.Flags().Var(&afterOwner, "after-owner", "with --after, if ids are per owner: that document's owner, as TYPE/ID")
	addPartialFlag(cmd, &partial)
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		opts := read.options()
		query := client.ExportQuery{After: after, Filter: filter.filter(), Partial: partial}
		if owner := afterOwner.one(); owner != nil {
			if after == "" {
				return usagef("--after-owner needs --after")
			}
			query.AfterOwner = *owner
		}
		var settings *wire.Collection
		export := func(w io.Writer) error {
			sum, err := cl.Export(ctx, args[0], w, query, opts...)
			if err != nil && sum.LastOwner != (wire.Owner{}) {
				return fmt.Errorf("%w; to continue, add --after %q and, if ids are per owner, --after-owner %q",
					err, sum.LastID, display.Owner(&sum.LastOwner))
			}
			if err != nil && sum.Documents > 0 {
				return fmt.Errorf("%w; to continue, add --after %q", err, sum.LastID)
			}
			if err != nil {
				return err
			}
			fmt.Fprintf(a.stderr, "%d documents\n", sum.Documents)
			if missing := sum.MissingShards(); len(missing) > 0 { // then the collection can't be read either
				a.warnOfMissingShards(missing)
			} else {
				settings, _, _ = cl.GetCollection(ctx, args[0], opts...) // exportSettings tells if there are none
			}
			return nil
		}
		var file string
		var err error
		if len(args) == 1 || args[1] == "-" {
			err = export(a.stdout)
		} else {
			file, err = args[1], writeFile(args[1], export)
		}
		if err != nil {
			return err
		}
		return a.exportSettings(settings, file)
	})
	return cmd
}

// writeFile writes to a temporary file and renames it when it is complete. Unlike atomicfile.Write, it keeps what a
// failed export has written.
func writeFile(name string, write func(io.Writer) error) error {
	partial := name + ".partial"
	file, err := os.Create(partial)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(file, 1<<20)
	err = write(out)
	for _, step := range []func() error{out.Flush, file.Sync, file.Close} {
		if stepErr := step(); err == nil {
			err = stepErr
		}
	}
	if err != nil {
		return fmt.Errorf("%s is not complete: %w", partial, err)
	}
	if err := os.Rename(partial, name); err != nil {
		return err
	}
	// A directory that may be written but not read can't be synced. The export is complete all the same.
	if err := atomicfile.SyncDir(filepath.Dir(name)); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil
}
