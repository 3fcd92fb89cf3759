package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// importJob is one command line of import.
type importJob struct {
	app        *app
	cl         *client.Client
	flags      *importFlags
	collection string
	name       string // of the file or folder; "-" for standard input, "" with --godoc
	options    importer.Options
	quota      *wire.Quota // to set after the documents: see importQuota
}

func (a *app) importDocuments(
	ctx context.Context, cl *client.Client, fl *importFlags, collection string, args []string,
) error {
	j := &importJob{app: a, cl: cl, flags: fl, collection: collection}
	if err := j.check(args); err != nil {
		return err
	}
	if fl.dryRun && !fl.sync {
		source, err := j.open(j.options)
		if err != nil {
			return err
		}
		return a.showDocuments(source, fl.owner.one())
	}
	if j.name != "-" { // report a wrong name before anything is waited for or changed
		if _, err := j.open(j.options); err != nil {
			return err
		}
	}
	if err := a.reach(ctx); err != nil {
		return err
	}
	if err := j.configure(ctx); err != nil {
		return fmt.Errorf("nothing is imported: %w", err)
	}
	switch {
	case fl.watch:
		return j.watch(ctx)
	case fl.sync:
		files, err := listFiles(j.name, j.options)
		if err != nil {
			return err
		}
		return a.importResult(j.sync(ctx, files, nil))
	}
	return a.importResult(j.importAll(ctx))
}

// configure gives the collection the settings of the flags, and of an export.
func (j *importJob) configure(ctx context.Context) error {
	if j.flags.dryRun {
		return nil
	}
	var in wire.CollectionInput
	if j.flags.embedder != "" {
		in.Embedder = &j.flags.embedder
	}
	if j.flags.ids != "" {
		in.IDs = &j.flags.ids
	}
	if err := j.importSettings(ctx, in); err != nil || in == (wire.CollectionInput{}) {
		return err
	}
	_, _, err := j.cl.PutCollection(ctx, j.collection, in)
	return err
}

// check takes the arguments, and reports a mistake in them or in the flags.
func (j *importJob) check(args []string) (err error) {
	fl := j.flags
	fl.sync = fl.sync || fl.watch
	if len(args) > 0 {
		j.name = args[0]
	}
	switch j.options, err = fl.options(); {
	case err != nil:
		return err
	case fl.godoc != "" && len(args) > 0:
		return usagef("give either a file or directory, or --godoc")
	case fl.godoc == "" && len(args) == 0:
		return usagef("give a file, a directory, - for standard input, or --godoc DIR")
	case fl.sync && (j.name == "" || j.name == "-"):
		return usagef("--sync and --watch need a folder or a file")
	case fl.sync && fl.continueFrom != 1:
		return usagef("--sync continues by itself; leave out --continue-from")
	case fl.watch && fl.dryRun:
		return usagef("give either --watch or --dry-run")
	case fl.Window < 0:
		return usagef("--window must not be negative")
	}
	return nil
}

// open opens the source that the arguments name.
func (j *importJob) open(o importer.Options) (importer.Source, error) {
	switch j.name {
	case "":
		return importer.Godoc(j.flags.godoc, o, j.flags.internal)
	case "-":
		return importer.Stream(j.app.standardInput(), o)
	}
	return importer.Open(j.name, o)
}

// importAll writes all documents of the source. The report is nil if it hasn't begun.
func (j *importJob) importAll(ctx context.Context) (*importReport, error) {
	o, err := j.collectionOptions(ctx)
	if err != nil {
		return nil, err
	}
	source, err := j.open(o)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(j.name); err == nil && info.IsDir() {
		from, err := newOrigin(j.name, o.Prefix, j.flags.owner.one())
		if err != nil {
			return nil, err
		}
		source.Items = from.mark(source.Items)
	}
	return j.write(ctx, source, o)
}

func (j *importJob) write(ctx context.Context, source importer.Source, o importer.Options) (*importReport, error) {
	r := &importRun{app: j.app, cl: j.cl, collection: j.collection, source: source, options: o}
	r.dryRun = j.flags.dryRun
	if !j.flags.quiet {
		defer j.app.live(r.line)()
	}
	err := r.run(ctx, j.flags.continueFrom)
	return &r.report, errors.Join(err, j.importQuota(ctx))
}

// sync makes the collection equal to the folder, which has these files. The report is nil if it hasn't begun.
func (j *importJob) sync(ctx context.Context, files []importer.File, untouched map[string]bool) (*importReport, error) {
	begin := time.Now()
	o, err := j.collectionOptions(ctx)
	if err != nil {
		return nil, err
	}
	s := &folderSync{cl: j.cl, collection: j.collection, options: o, untouched: untouched, notes: map[string]int{}}
	if s.origin, err = newOrigin(j.name, o.Prefix, j.flags.owner.one()); err != nil {
		return nil, err
	}
	if err := s.load(ctx, files); err != nil {
		return nil, err
	}
	o.Previous = s
	source, err := j.open(o)
	if err != nil {
		return nil, err
	}
	source.Items = s.changes(ctx, source.Items)
	report, err := j.write(ctx, source, o)
	if err == nil && j.flags.dryRun {
		var keys []string
		keys, err = s.stale()
		for _, key := range keys {
			fmt.Fprintln(j.app.stderr, "would delete "+describeKey(key))
		}
		report.Deleted = len(keys)
		fmt.Fprintln(j.app.stderr, "nothing is changed; this is what --sync would do")
	} else if err == nil {
		report.Deleted, err = s.deleteStale(ctx)
	}
	maps.Copy(report.Notes, s.notes)
	report.synced, report.ContinueFrom, report.Seconds = true, 0, time.Since(begin).Seconds()
	return report, err
}

// collectionOptions returns the options with those that depend on the collection's settings.
func (j *importJob) collectionOptions(ctx context.Context) (importer.Options, error) {
	o, err := j.withWindow(ctx)
	if err != nil {
		return o, err
	}
	if o.IDsPerOwner, err = remote.HasIDsPerOwner(ctx, j.cl, j.collection, remote.Linearizable); err != nil {
		return o, fmt.Errorf("nothing is imported: %w", err)
	}
	return o, nil
}

// usualWindow is assumed if the token may not read the collection's settings, as with a token for one owner. It is that
// of the smallest common models.
const usualWindow = 256

// withWindow returns the options with the window of the collection's model, or of the model that it is going to get.
func (j *importJob) withWindow(ctx context.Context) (importer.Options, error) {
	o := j.options
	if j.flags.hasWindow {
		return o, nil
	}
	var err error
	o.Window, err = modelWindow(ctx, j.cl, j.collection)
	if remote.IsForbidden(err) {
		o.Window, err = usualWindow, nil
	}
	if err != nil {
		return o, fmt.Errorf("nothing is imported: %w", err)
	}
	return o, nil
}

func modelWindow(ctx context.Context, cl *client.Client, collection string) (int, error) {
	c, _, err := cl.GetCollection(ctx, collection, client.WithConsistency(client.Linearizable()))
	if err == nil && c.Embedding != nil {
		return c.Embedding.MaxTokens, nil
	}
	if !remote.IsMissing(err) {
		return 0, err
	}
	status, _, err := cl.Status(ctx)
	if remote.IsMissing(err) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	for _, node := range status.Nodes {
		for _, e := range node.Embedders {
			if e.Default {
				return e.MaxTokens, nil
			}
		}
	}
	return 0, nil
}
