package store

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/storage/snippet"
)

// listedFiles is a collection in which each file of a folder has the same number of documents.
type listedFiles struct {
	Collection
	files, rows int
}

func nameOfFile(n int) string { return fmt.Sprintf("notes/%07d.csv", n) }

func (c listedFiles) List(_ context.Context, _ []byte, _ snippet.Owner, keep func(*Document) bool) error {
	source := Source{Name: "/home/ana/documents", Options: files.Options{InFolder: true}}
	for n := range c.files * c.rows {
		id := fmt.Sprint(nameOfFile(n/c.rows), ":", n%c.rows)
		doc := files.NewDocument(id, snippet.Owner{}, "", nil, []string{id})
		source.Mark(doc, nameOfFile(n/c.rows))
		keep(&Document{Key: id, Metadata: doc.First.Metadata, Revision: 1})
	}
	return nil
}

func liveBytes() int {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func TestAPlanTakesTheMemoryThatItsCallerReserves(t *testing.T) {
	for _, c := range []struct{ listed, files, rows int }{{5000, 0, 0}, {5000, 5000, 1}, {1, 1, 5000}} {
		before := liveBytes()
		listing := &Listing{Force: true}
		hash := strings.Repeat("a", 64)
		for n := range c.listed {
			listing.Files = append(listing.Files, Listed{Path: nameOfFile(n), SHA256: func() string { return hash }})
		}
		source := Source{
			Collection: listedFiles{files: c.files, rows: c.rows}, Name: "/home/ana/documents",
			Options: files.Options{InFolder: true}, Sync: true,
		}
		plan, err := source.Plan(t.Context(), listing)
		if err != nil {
			t.Fatal(err)
		}
		reserved := c.listed*BytesPerPath + c.files*c.rows*(BytesPerDocument+len(nameOfFile(0)))
		if used := liveBytes() - before; used > reserved {
			t.Errorf("%+v: the plan takes %d bytes, and %d are reserved", c, used, reserved)
		}
		runtime.KeepAlive(plan)
		runtime.KeepAlive(listing)
	}
}
