package content

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// A document without a title is shown with the first headlineLength characters of its text. headlineBytes is how
	// much of the text is fetched for that.
	headlineLength = 60
	headlineBytes  = 400
	// factsPerRequest is low enough that a node never truncates a response, even if all facts have the largest
	// metadata.
	factsPerRequest = 200
)

// listedMetadata is what snipctl needs of the metadata of listed documents.
type listedMetadata struct {
	Tags any `json:"tags"`
	Link any `json:"_snipdb_replaced_by"`
}

func listedMetadataOf(d *wire.Document) (m listedMetadata) {
	_ = json.Unmarshal(d.Metadata, &m) // the node has checked that it is an object
	return m
}

// readFacts reads some of the documents as facts, and returns them by document key. It reads those without a title, to
// get the beginning of their text, and those that may be former versions, to get their successor.
func readFacts(
	ctx context.Context, cl *client.Client, coll string, docs []wire.Document, opts []client.ReadOption,
) (map[string]wire.Fact, error) {
	var keys []string
	for _, d := range docs {
		if d.Title == "" && d.SnippetCount > 0 || listedMetadataOf(&d).Link != nil {
			keys = append(keys, remote.DocumentKey(d.ID, d.Owner))
		}
	}
	facts := map[string]wire.Fact{}
	for _, group := range remote.GroupByOwner(keys) {
		for ids := range slices.Chunk(group.IDs, factsPerRequest) {
			in := wire.RecallInput{
				IDs: client.Only(ids), Owner: group.Owner.OrAny(), History: true, MaxTextBytes: headlineBytes,
			}
			found, _, err := cl.Recall(ctx, coll, in, opts...)
			if err != nil {
				return facts, err
			}
			for _, f := range found.Facts {
				facts[remote.DocumentKey(f.ID, f.Owner)] = f
			}
		}
	}
	return facts, nil
}

// documentTable returns a table with a row for each document. A former version is nested below its successor, or below
// the fact's current version if the successor isn't listed. If neither is listed, the former version keeps its place,
// and its row names the successor.
func documentTable(docs []wire.Document, facts map[string]wire.Fact) *display.Table {
	listed := map[string]bool{}
	for _, d := range docs {
		listed[remote.DocumentKey(d.ID, d.Owner)] = true
	}
	var top []wire.Document
	below := map[string][]wire.Document{}
	for _, d := range docs {
		f := facts[remote.DocumentKey(d.ID, d.Owner)]
		parent := remote.DocumentKey(f.ReplacedBy, d.Owner)
		if !listed[parent] {
			parent = remote.DocumentKey(f.CurrentID, d.Owner)
		}
		if f.CurrentID != "" && listed[parent] {
			below[parent] = append(below[parent], d)
		} else {
			top = append(top, d)
		}
	}

	t := display.NewTable("ID", "OWNER", "TITLE", ">SNIPPETS", ">REVISION", "UPDATED")
	var add func(docs []wire.Document, nested bool)
	add = func(docs []wire.Document, nested bool) {
		for _, d := range docs {
			key := remote.DocumentKey(d.ID, d.Owner)
			if !listed[key] {
				continue
			}
			delete(listed, key)
			t.Add(display.Whole(d.ID), display.Whole(display.OrDash(display.Owner(d.Owner))),
				headline(&d, facts[key], nested), d.SnippetCount, d.Revision, d.UpdatedAt.Format(time.RFC3339))
			add(below[key], true)
		}
	}
	add(top, false)
	// Add any documents that are left. Links that changed between two requests may form a cycle, which can't be reached
	// from a top-level row.
	add(docs, false)
	return t
}

// headline returns a document's title, or else the beginning of its text with its tags. It marks a former version.
func headline(d *wire.Document, f wire.Fact, nested bool) string {
	text := cmp.Or(display.Clip(d.Title, 40), display.Clip(display.OneSpace(f.Text), headlineLength), "-")
	if tags := listedMetadataOf(d).Tags; d.Title == "" && tags != nil {
		if _, isList := tags.([]any); !isList {
			tags = []any{tags}
		}
		text += " " + display.Clip(fmt.Sprint(tags), 40)
	}
	switch {
	case nested:
		return "└ former: " + text
	case f.ReplacedBy != "":
		return fmt.Sprintf("former: %s (replaced by %s)", text, display.Clip(f.ReplacedBy, 40))
	}
	return text
}
