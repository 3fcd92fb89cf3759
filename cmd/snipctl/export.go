package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/exportfile"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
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

// set reports whether there is a filter.
func (f *filterFlags) set() bool { return len(f.owner) > 0 || f.hasConditions() }

// hasConditions reports whether there is a filter other than the owner.
func (f *filterFlags) hasConditions() bool {
	byCreated := !f.CreatedSince.IsZero() || !f.CreatedBefore.IsZero()
	byUpdated := !f.UpdatedSince.IsZero() || !f.UpdatedBefore.IsZero()
	return f.Match != "" || len(f.Metadata) > 0 || byCreated || byUpdated
}

func (f *filterFlags) filter() client.Filter {
	f.Owner = f.owner.one().OrAny()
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

func (a *app) exportCommand() *cobra.Command {
	var (
		read        readFlags
		filter      filterFlags
		after       string
		afterOwner  ownerFlag
		partial     bool
		withSavedAt bool
	)
	cmd := &cobra.Command{
		Use:   "export COLLECTION [FILE|-]",
		Short: "Export documents as NDJSON",
		Long: `Writes documents with their snippets and vectors, one JSON object per line, to FILE or
standard output. "snipctl import" reads them back. The export is a consistent snapshot. The
collection's settings go to FILE` + exportfile.SettingsSuffix + `, from which "snipctl import" creates the
collection. With standard output, the command prints how to create one with the same settings.
The times of appends and patches, by which MCP lists memories, go to FILE` + exportfile.TimesSuffix + `.

  snipctl export notes notes.ndjson

The data goes to FILE.partial, which is renamed when it is complete. If the export breaks
off, repeat the command with the --after that it prints. That continues FILE.partial, from a
newer snapshot. Without such a file, and on standard output, --after gives only the rest.`,
	}
	read.add(cmd, client.LevelLinearizable)
	filter.add(cmd)
	cmd.Flags().StringVar(&after, "after", "", "start after this id")
	cmd.Flags().Var(&afterOwner, "after-owner", "with --after, if ids are per owner: that document's owner, as TYPE/ID")
	cmd.Flags().BoolVar(&withSavedAt, "with-saved-at", false,
		"put the times of appends and patches into the lines, as for a pipe; older releases can't import these")
	addPartialFlag(cmd, &partial)
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		opts := read.options()
		query := client.ExportQuery{After: after, Filter: filter.filter(), Partial: partial, WithSavedAt: withSavedAt}
		if owner := afterOwner.one(); owner != nil {
			if after == "" {
				return usagef("--after-owner needs --after")
			}
			query.AfterOwner = *owner
		}
		var file string
		var sum client.ExportSummary
		export := func(w io.Writer, query client.ExportQuery) (client.ExportSummary, error) {
			return cl.Export(ctx, args[0], w, query, opts...)
		}
		var err error
		if len(args) == 1 || args[1] == "-" {
			sum, err = exportfile.StreamDocuments(a.stdout, query, export, a.stderr)
		} else {
			file = args[1]
			sum, err = a.exportToFile(file, query, export)
		}
		// Warn after an error too, because continuing the export won't add the documents that it has skipped so far.
		a.warnOfMissingShards(sum.MissingShards())
		if err != nil {
			return withResumeAdvice(err, sum, file)
		}
		fmt.Fprintf(a.stderr, "%d documents\n", sum.Documents)
		var settings *wire.Collection
		// While a shard is missing, the collection's settings can't be read either.
		if len(sum.MissingShards()) == 0 {
			// After an error, settings is nil, which exportSettings reports to the user.
			settings, _, _ = cl.GetCollection(ctx, args[0], opts...)
		}
		return a.exportSettings(settings, file)
	})
	return cmd
}

// exportToFile runs export into a file. With query.After, it continues an unfinished export to that file, if there is
// one. The summary then includes the documents that the file already had.
func (a *app) exportToFile(
	file string, query client.ExportQuery, export exportfile.Export,
) (sum client.ExportSummary, err error) {
	var kept resumePoint
	if query.After != "" {
		kept, err = findResumePoint(file+exportfile.PartialSuffix, query.After)
		if err != nil {
			return sum, err
		}
		if kept.documents > 0 {
			query.AfterOwner = kept.Owner
			fmt.Fprintf(a.stderr, "continuing %s after its first %d documents\n",
				file+exportfile.PartialSuffix, kept.documents)
		} else {
			fmt.Fprintf(a.stderr, "%s gets only the documents after %q\n", file, query.After)
		}
	}
	sum, err = exportfile.WriteDocuments(file, kept.bytes, query, export, a.stderr)
	sum.Documents += kept.documents
	return sum, err
}

// withResumeAdvice extends the error of an export with advice on how to continue. file is "" for standard output.
func withResumeAdvice(err error, sum client.ExportSummary, file string) error {
	flags := resumePoint{ID: sum.LastID, Owner: sum.LastOwner}.flags()
	_, outputFailed := errors.AsType[*fs.PathError](err)
	switch {
	case sum.LastID == "":
		return err
	case file != "":
		return fmt.Errorf("%w; to continue, add %s", err, flags)
	case outputFailed: // the output may end in half a line, so nothing can be appended
		return err
	default:
		return fmt.Errorf("%w; keep the output, and append the rest with >> instead of >; to continue, add %s", err, flags)
	}
}
