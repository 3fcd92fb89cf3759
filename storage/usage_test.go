package storage

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestQuotasHaveTheBytesOfTheGoldenFile(t *testing.T) {
	owner := snippet.Owner{Type: "agent", ID: "a1"}
	var record CollectionRecord
	record.set(&snippet.Collection{Quota: snippet.Quota{Documents: 3, Bytes: 1000}, Metered: true, Creator: owner})
	row, err := marshalRecord(nil, "record", &record)
	must(t, err)
	out := fmt.Sprintf("value  CollectionRecord  %x\n", row)
	b := openDB(t, t.TempDir(), small()).NewBatch()
	defer b.Destroy()
	for _, r := range []UsageRow{{Documents: 2, Bytes: 300}, {Documents: 1, Bytes: 7, CountedTo: "d"}} {
		b.putUsageRow(5, owner, &r)
		key := appendUsageKey(nil, 5, owner)
		words, err := DescribeKey("listing", key)
		must(t, err)
		row, err := b.get(cfListing, key)
		must(t, err)
		out += fmt.Sprintf("%x  %x  (%s)\n", key, row, words)
	}
	golden(t, "encodings-v6-quota.golden", out)
}

func TestVerifyComparesUsageRowsWithTheDocuments(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	c := &snippet.Collection{Name: "c", ID: 1, Analyzer: snippet.AnalyzerNone, Metered: true}
	d := &snippet.Document{ID: "d", Ordinal: 1, Title: "title", Owner: snippet.Owner{Type: "agent", ID: "a1"}}
	commit := func(index uint64, write func(b *Batch)) (problems string) {
		b := db.NewBatch()
		defer b.Destroy()
		write(b)
		must(t, db.Commit(b, Position{Index: index, Term: 1}))
		v, err := db.View()
		must(t, err)
		defer v.Close()
		r, err := v.Verify(t.Context(), VerifyOptions{})
		must(t, err)
		return strings.Join(r.Problems, "; ")
	}
	if problems := commit(1, func(b *Batch) {
		must(t, b.PutCollection(c))
		must(t, b.PutDocument(c.ID, d, nil))
		_, _, err := b.CountUsage(c, d.Owner, 10)
		must(t, err)
	}); problems != "" {
		t.Error(problems)
	}
	problems := commit(2, func(b *Batch) { must(t, b.AddUsage(c.ID, d, 0, 1)) })
	if !strings.Contains(problems, `agent "a1" has 1 documents with 6 bytes, the usage row says 1 with 7`) {
		t.Errorf("problems: %q", problems)
	}
}
