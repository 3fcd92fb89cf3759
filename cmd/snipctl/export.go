package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/storage/snippet"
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
	formats := []string{time.RFC3339}
	flags.TimeVar(&f.UpdatedSince, "updated-since", time.Time{}, formats,
		"only documents changed at or after this time, such as 2026-01-31T12:00:00Z")
	flags.TimeVar(&f.UpdatedBefore, "updated-before", time.Time{}, formats, "only documents changed before this time")
}

// set reports whether there is a filter.
func (f *filterFlags) set() bool {
	return len(f.owner) > 0 || f.Match != "" || len(f.Metadata) > 0 ||
		!f.UpdatedSince.IsZero() || !f.UpdatedBefore.IsZero()
}

func (f *filterFlags) filter() client.Filter {
	f.Owner = f.owner.one()
	return f.Filter
}

func (a *app) exportCommand() *cobra.Command {
	var (
		read    readFlags
		filter  filterFlags
		after   string
		partial bool
	)
	cmd := &cobra.Command{
		Use:   "export COLLECTION [FILE|-]",
		Short: "Export documents as NDJSON",
		Long: `Writes documents with their snippets and vectors, one JSON object per line, to FILE or
standard output. "snipctl import" reads them back. The export is a consistent snapshot. It doesn't
have the collection's settings, so the command prints how to create one with the same.

  snipctl export notes notes.ndjson

The data goes to FILE.partial, which is renamed when it is complete. If the export breaks
off, it prints how to continue.`,
	}
	read.add(cmd, client.LevelLinearizable)
	filter.add(cmd)
	cmd.Flags().StringVar(&after, "after", "", "start after this id")
	addPartialFlag(cmd, &partial)
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		opts := read.options()
		query := client.ExportQuery{After: after, Filter: filter.filter(), Partial: partial}
		export := func(w io.Writer) error {
			sum, err := cl.Export(ctx, args[0], w, query, opts...)
			if err != nil && sum.Documents > 0 {
				return fmt.Errorf("%w; to continue, add --after %q", err, sum.LastID)
			}
			if err != nil {
				return err
			}
			fmt.Fprintf(a.stderr, "%d documents\n", sum.Documents)
			if missing := sum.MissingShards(); len(missing) > 0 { // then the collection can't be read either
				a.warnOfMissingShards(missing)
				fmt.Fprintln(a.stderr, noSettings)
			} else {
				a.printSettings(ctx, cl, args[0], opts)
			}
			return nil
		}
		if len(args) == 1 || args[1] == "-" {
			return export(a.stdout)
		}
		return writeFile(args[1], export)
	})
	return cmd
}

const noSettings = "the collection's settings, such as its analyzer, are not in the export"

// printSettings prints the command that creates a collection with the same settings, which the export doesn't contain.
// If they can't be read, for example with a token for one owner, it only prints a note.
func (a *app) printSettings(ctx context.Context, cl *client.Client, collection string, opts []client.ReadOption) {
	c, _, err := cl.GetCollection(ctx, collection, opts...)
	if err != nil {
		fmt.Fprintln(a.stderr, noSettings)
		return
	}
	settings := ""
	for _, one := range []struct{ name, value, usual string }{
		{"analyzer", c.Analyzer, string(snippet.AnalyzerStandard)},
		{"metric", c.Metric, string(snippet.Cosine)},
		{"embedder", c.Embedder, ""},
	} {
		if one.value != one.usual {
			settings += fmt.Sprintf(" --%s %s", one.name, one.value)
		}
	}
	if c.Approximate {
		settings += " --approximate"
	}
	if settings != "" {
		fmt.Fprintf(a.stderr, "the collection's settings are not in the export; before you import it elsewhere, run\n"+
			"  snipctl collection create NAME%s\n", settings)
	}
}

// writeFile writes to a temporary file and renames it when it is complete.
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
	return os.Rename(partial, name)
}
