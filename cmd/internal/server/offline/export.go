package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/exportfile"
	"github.com/snipdb/snipdb/cmd/internal/server/node"
	"github.com/snipdb/snipdb/cmd/internal/settings"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// readyTimeout is how long the restored shards may take to become ready. They must first finish the transactions
	// that were open at the restored point in time.
	readyTimeout = 10 * time.Minute
	readyPoll    = 100 * time.Millisecond
)

type exportFlags struct {
	nodeFlags
	from, tempDir string
	owner, filter string
	target        backup.Target
}

// ExportCommand returns the command `snipdb export`.
func ExportCommand() *cobra.Command {
	var f exportFlags
	cmd := &cobra.Command{
		Use:   "export COLLECTION FILE {--config FILE | --from URL}",
		Short: "Export a collection from the backups, as it was at a time",
		Long: `Writes what "snipctl export" would have written at a point in time, without touching the cluster.
To bring back what was deleted since, import the documents that are missing:

  snipdb export notes past.ndjson --from file:///mnt/backups --to-time 2026-12-18T10:15:00Z --owner user/ana
  snipctl import notes past.ndjson --only-missing

All shards are restored into a temporary folder, which needs room for all data and is deleted
at the end. Documents that have expired by now are left out.`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := settings.CheckConditions(cmd.Flags()); err != nil {
				return err
			}
			query, err := f.query()
			if err != nil {
				return err
			}
			return f.export(cmd.Context(), args[0], args[1], query, cmd.ErrOrStderr())
		},
	}
	flags := cmd.Flags()
	f.register(flags, "--from")
	flags.StringVar(&f.from, "from", "", "URL of the backup store, such as file:///mnt/backups or s3://bucket/folder")
	flags.StringVar(&f.target.Cluster, "cluster", "", "id of the cluster, if the store has backups of several")
	flags.StringVar(&f.target.ID, "backup", "", "export the state of this backup (default: the newest state)")
	flags.TimeVar(&f.target.Time, "to-time", time.Time{}, []string{time.RFC3339Nano},
		"leave out what was written after this time, such as 2026-12-18T10:15:00Z")
	flags.Uint64Var(&f.target.Index, "to-index", 0, "leave out the log entries after this one; not with shards")
	flags.StringVar(&f.owner, "owner", "", "only documents of this owner, as TYPE/ID")
	flags.StringVar(&f.filter, "filter", "", `only documents whose metadata matches this JSON: '{"lang":"en"}'`)
	flags.StringVar(&f.tempDir, "temp-dir", "", "where the temporary folder is created (default: beside FILE)")
	settings.WatchConditions(flags)
	cmd.MarkFlagsOneRequired("config", "from")
	cmd.MarkFlagsMutuallyExclusive("to-time", "to-index")
	return cmd
}

// query builds the export's query from the flags. It validates them now, so that a mistake shows before the long
// restore.
func (f *exportFlags) query() (query client.ExportQuery, err error) {
	if f.owner != "" {
		kind, id, _ := strings.Cut(f.owner, "/")
		if kind == "" || id == "" {
			return query, errors.New("--owner must be TYPE/ID, for example user/ana")
		}
		query.Owner = &wire.Owner{Type: kind, ID: id}
		if err := snippet.ValidateOwner("--owner", snippet.Owner{Type: kind, ID: id}); err != nil {
			return query, err
		}
	}
	query.Match = f.filter
	_, err = snippet.ParseFilter("--filter", []byte(f.filter))
	return query, err
}

// store returns the URL of the backup store.
func (f *exportFlags) store() (string, error) {
	if f.from != "" || f.config == "" {
		return f.from, nil
	}
	config, err := node.ReadFile(f.config, os.Environ())
	if err != nil {
		return "", err
	}
	if config.Backup == nil {
		return "", fmt.Errorf("%s has no backup section: name the store with --from", f.config)
	}
	return config.Backup.To, nil
}

func (f *exportFlags) export(
	ctx context.Context, collection, file string, query client.ExportQuery, messages io.Writer,
) (err error) {
	if info, err := os.Stat(file); file == "-" || err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file: name one for the export", file)
	}
	if _, err := os.Stat(filepath.Dir(file)); err != nil {
		return err
	}
	from, err := f.store()
	if err != nil {
		return err
	}
	// Clean up on SIGHUP too, so that closing the terminal doesn't leave the temporary copy of all data behind.
	if !signal.Ignored(syscall.SIGHUP) {
		var stop func()
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
	}
	dir, err := os.MkdirTemp(cmp.Or(f.tempDir, filepath.Dir(file)), "snipdb-export-")
	if err != nil {
		return fmt.Errorf("create the temporary folder, which --temp-dir can place elsewhere: %w", err)
	}
	past := &pastCluster{nodeFlags: f.nodeFlags, dir: dir, messages: messages}
	defer func() {
		// After an interrupt, the failed step's own error would only say "context canceled".
		if err != nil && ctx.Err() != nil {
			err = errors.New("the export was interrupted: run it again")
		}
		err = errors.Join(err, past.close())
	}()
	fmt.Fprintf(messages, "restoring into the temporary folder %s\n", dir)
	if err := past.restore(ctx, from, f.target); err != nil {
		return err
	}
	cl, err := past.start(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	for deadline := time.Now().Add(readyTimeout); ; {
		err := exportCollection(ctx, cl, collection, file, query, messages)
		if !remote.IsUnavailable(err) || time.Now().After(deadline) {
			return err
		}
		select {
		case <-past.running.Done():
			return fmt.Errorf("the export is not complete: %w", context.Cause(past.running))
		case <-time.After(readyPoll):
		}
	}
}

// exportCollection writes the documents and the settings of a collection.
func exportCollection(
	ctx context.Context, cl *client.Client, collection, file string, query client.ExportQuery, messages io.Writer,
) error {
	settings, _, err := cl.GetCollection(ctx, collection, remote.Linearizable)
	if client.IsNotFound(err) {
		return fmt.Errorf("there was no collection %q at that point: check its name, or choose another time",
			collection)
	}
	if err != nil {
		return err
	}
	query.WithSavedAt = true
	var sum client.ExportSummary
	err = exportfile.WriteDocuments(file, 0, func(w io.Writer) (err error) {
		sum, err = cl.Export(ctx, collection, w, query, remote.Linearizable)
		return err
	})
	if err != nil {
		_ = os.Remove(file + exportfile.PartialSuffix) // an export from backups can't be continued
		return err
	}
	fmt.Fprintf(messages, "%d documents\n", sum.Documents)
	if sum.Documents == 0 {
		fmt.Fprintln(messages, "warning: if they were deleted by then, choose an earlier time")
	}
	return exportfile.WriteSettings(file, settings, messages)
}
