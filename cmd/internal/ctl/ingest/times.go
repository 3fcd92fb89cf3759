package ingest

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/exportfile"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// addTimes gives the documents of an export the times in the file beside it. If the cluster can't store them, it warns.
func (j *Job) addTimes(ctx context.Context, source *importer.Source) error {
	name := j.besideExport(exportfile.TimesSuffix)
	if name == "" || j.DryRun {
		return nil
	}
	times, err := exportfile.ReadTimes(j.Name)
	if err != nil {
		return err
	}
	// A cluster exports these times only if it can also import them. This export begins after all documents.
	probe := client.ExportQuery{WithSavedAt: true, Partial: true, After: string(utf8.MaxRune)}
	_, err = j.Client.Export(ctx, j.Collection, io.Discard, probe)
	if exportfile.RefusesTimes(err) {
		fmt.Fprintf(j.Stderr, "warning: the times in %s are not applied: the cluster is too old\n", name)
		return nil
	}
	if err != nil && !remote.IsMissing(err) {
		return fmt.Errorf("nothing is imported: %w", err)
	}
	items := source.Items
	source.Items = func(yield func(importer.Item) bool) {
		for item := range items {
			id := strings.TrimPrefix(item.Doc.ID, j.Options.Prefix)
			if ms, ok := times[remote.DocumentKey(id, item.Doc.Owner)]; ok {
				item.Doc.SavedAt = &wire.Time{Time: time.UnixMilli(ms)}
			}
			if !yield(item) {
				return
			}
		}
	}
	return nil
}
