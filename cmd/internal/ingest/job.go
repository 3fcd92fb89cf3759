// Package ingest writes what package importer reads into a collection, for snipctl import. With --sync and --watch, it
// keeps the collection equal to a folder.
package ingest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Job is one command line of import.
type Job struct {
	Client     *client.Client
	Collection string
	Name       string // of the file or folder; "-" for standard input, "" with Godoc
	Godoc      string // the directory of Go packages
	Internal   bool   // with Godoc: include internal packages
	Options    importer.Options
	// HasWindow is set if Options.Window is given. Otherwise it is that of the collection's model.
	HasWindow bool
	// Embedder and IDs are settings for the collection; "" leaves one as it is.
	Embedder, IDs string
	DryRun        bool
	ContinueFrom  int // the number of the first document

	Stdin  func() io.Reader
	Stderr io.Writer
	// Progress shows a line until stop is called. It may be nil.
	Progress func(line func(elapsed time.Duration) string) (stop func())

	quota *wire.Quota // to set after the documents: see importQuota
}

// Configure gives the collection the settings of the flags, and of an export.
func (j *Job) Configure(ctx context.Context) error {
	if j.DryRun {
		return nil
	}
	var in wire.CollectionInput
	if j.Embedder != "" {
		in.Embedder = &j.Embedder
	}
	if j.IDs != "" {
		in.IDs = &j.IDs
	}
	if err := j.importSettings(ctx, in); err != nil || in == (wire.CollectionInput{}) {
		return err
	}
	_, _, err := j.Client.PutCollection(ctx, j.Collection, in)
	return err
}

// Open opens the source that the arguments name.
func (j *Job) Open(o importer.Options) (importer.Source, error) {
	switch j.Name {
	case "":
		return importer.Godoc(j.Godoc, o, j.Internal)
	case "-":
		return importer.Stream(j.Stdin(), o)
	}
	return importer.Open(j.Name, o)
}

// Import writes all documents of the source. The report is nil if it hasn't begun.
func (j *Job) Import(ctx context.Context) (*Report, error) {
	o, err := j.collectionOptions(ctx)
	if err != nil {
		return nil, err
	}
	source, err := j.Open(o)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(j.Name); err == nil && info.IsDir() {
		from, err := newOrigin(j.Name, o.Prefix, j.Options.Owner)
		if err != nil {
			return nil, err
		}
		source.Items = from.mark(source.Items)
	}
	return j.write(ctx, source, o)
}

func (j *Job) write(ctx context.Context, source importer.Source, o importer.Options) (*Report, error) {
	r := &importRun{stderr: j.Stderr, cl: j.Client, collection: j.Collection, source: source, options: o}
	r.dryRun = j.DryRun
	if j.Progress != nil {
		defer j.Progress(r.line)()
	}
	err := r.run(ctx, j.ContinueFrom)
	return &r.report, errors.Join(err, j.importQuota(ctx))
}

// Sync makes the collection equal to the folder. The report is nil if it hasn't begun.
func (j *Job) Sync(ctx context.Context) (*Report, error) {
	files, err := listFiles(j.Name, j.Options)
	if err != nil {
		return nil, err
	}
	return j.sync(ctx, files, nil)
}

// sync is Sync for a folder that has these files.
func (j *Job) sync(ctx context.Context, files []importer.File, untouched map[string]bool) (*Report, error) {
	begin := time.Now()
	o, err := j.collectionOptions(ctx)
	if err != nil {
		return nil, err
	}
	s := &folderSync{cl: j.Client, collection: j.Collection, options: o, untouched: untouched, notes: map[string]int{}}
	if s.origin, err = newOrigin(j.Name, o.Prefix, j.Options.Owner); err != nil {
		return nil, err
	}
	if err := s.load(ctx, files); err != nil {
		return nil, err
	}
	o.Previous = s
	source, err := j.Open(o)
	if err != nil {
		return nil, err
	}
	source.Items = s.changes(ctx, source.Items)
	report, err := j.write(ctx, source, o)
	if err == nil && j.DryRun {
		var keys []string
		keys, err = s.stale()
		for _, key := range keys {
			fmt.Fprintln(j.Stderr, "would delete "+describeKey(key))
		}
		report.Deleted = len(keys)
		fmt.Fprintln(j.Stderr, "nothing is changed; this is what --sync would do")
	} else if err == nil {
		report.Deleted, err = s.deleteStale(ctx)
	}
	maps.Copy(report.Notes, s.notes)
	report.Synced, report.ContinueFrom, report.Seconds = true, 0, time.Since(begin).Seconds()
	return report, err
}

// collectionOptions returns the options with those that depend on the collection's settings.
func (j *Job) collectionOptions(ctx context.Context) (importer.Options, error) {
	o, err := j.withWindow(ctx)
	if err != nil {
		return o, err
	}
	if o.IDsPerOwner, err = remote.HasIDsPerOwner(ctx, j.Client, j.Collection, remote.Linearizable); err != nil {
		return o, fmt.Errorf("nothing is imported: %w", err)
	}
	return o, nil
}

// usualWindow is assumed if the token may not read the collection's settings, as with a token for one owner. It is that
// of the smallest common models.
const usualWindow = 256

// withWindow returns the options with the window of the collection's model, or of the model that it is going to get.
func (j *Job) withWindow(ctx context.Context) (importer.Options, error) {
	o := j.Options
	if j.HasWindow {
		return o, nil
	}
	var err error
	o.Window, err = modelWindow(ctx, j.Client, j.Collection)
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
