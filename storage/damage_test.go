package storage

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/feed"
	"github.com/snipdb/snipdb/storage/internal/faulttest"
	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

var everyFault = flag.Bool("every-fault", false, "make each read fail in turn, not only a sample of them")

// allFaults has each kind once and for good, and someFaults is for tests in which each fault takes long.
var (
	allFaults = []faulttest.Fault{
		{Kind: faulttest.Open}, {Kind: faulttest.Open, Lasting: true},
		{Kind: faulttest.Read}, {Kind: faulttest.Read, Lasting: true},
		{Kind: faulttest.Prefetch}, {Kind: faulttest.Prefetch, Lasting: true},
		{Kind: faulttest.Flip}, {Kind: faulttest.Flip, Lasting: true},
	}
	someFaults = []faulttest.Fault{{Kind: faulttest.Read}, {Kind: faulttest.Flip, Lasting: true}}
)

// eachFault calls try with faults that strike step calls later each time, until try reports that one was not hit.
// -every-fault makes it try all faults at every call.
func eachFault(t *testing.T, faults []faulttest.Fault, step int, try func(faulttest.Fault) (hit bool)) {
	t.Helper()
	if testing.Short() {
		step *= 5
	}
	if *everyFault {
		faults = allFaults
		step = 1
	}
	tried := 0
	for i, fault := range faults {
		for fault.Spared = i % step; try(fault); fault.Spared += step {
			tried++
		}
	}
	t.Logf("%d faults", tried)
	if tried == 0 {
		t.Error("no read has failed")
	}
}

// manyFiles are options with which a small database has several files in a level, and opens most of them on demand.
func manyFiles() Options {
	o := small()
	o.SegmentSnippets = 40
	o.Overrides = map[string]string{
		"target_file_size_base":      "64KiB",
		"max_open_files":             "20",
		"partition_filters":          "true",
		"rate_limiter_bytes_per_sec": "0",
		"max_background_jobs":        "32", // a thread sleeps for a second after its compaction has failed
	}
	return o
}

// noise returns text that can't be compressed much.
func noise(random *rand.Rand, bytes int) string {
	text := make([]byte, bytes)
	for i := range text {
		text[i] = byte('#' + random.IntN(56)) // none that JSON escapes
	}
	return string(text)
}

// layeredDB returns the directory of a database with the collection c. Its rows are in several files of the last level,
// in blob files, and in level 0 with deletions of keys and of ranges.
func layeredDB(t *testing.T) string {
	db := openDB(t, t.TempDir(), manyFiles())
	random := rand.New(rand.NewPCG(1, 2))
	var c *snippet.Collection
	var docs []*snippet.Document
	add := func(b *Batch, i, snippets, dim int) {
		d := put(t, b, c, fmt.Sprintf("d%03d", i), owner(i%3), snippets, dim)
		changed := *d
		changed.Metadata = fmt.Appendf(nil, `{"kind":%d,"noise":%q}`, i%4, noise(random, 4000))
		changed.Change = snippet.ChangeKey{Index: db.Position().Index + 1, Sequence: uint32(i + 1)}
		must(t, b.PutDocument(c.ID, &changed, d))
		docs = append(docs, &changed)
		c.Documents++
		c.Snippets += uint64(snippets)
		c.Embedded += uint64(d.EmbeddedCount)
		must(t, b.PutCollection(c))
	}
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		add(b, 0, maxPointDeletes+1, 0)
		for i := 1; i < 120; i++ {
			dim := 0
			if i%10 == 0 {
				dim = 128
			}
			add(b, i, 1, dim)
		}
	})
	must(t, db.words.Purge(t.Context())) // waits for the segments
	must(t, db.Flush())
	for cf := range familyCount {
		must(t, db.rocks.CompactRange(cf, nil, nil))
	}
	isElsewhere := func(f rocks.File) bool { return rocks.FamilyOf(&f) != cfDocs || f.Level != Levels-1 }
	if files := slices.DeleteFunc(db.rocks.Files(), isElsewhere); len(files) < 2 {
		t.Fatalf("the documents are in %d files of the last level", len(files))
	}
	commit(t, db, func(b *Batch) {
		for _, i := range []int{0, 30, 31, 77} {
			must(t, b.DeleteDocument(c.ID, docs[i]))
			c.Documents--
			c.Snippets -= uint64(docs[i].SnippetCount)
			c.Embedded -= uint64(docs[i].EmbeddedCount)
		}
		add(b, 120, 2, 128)
	})
	must(t, db.words.Purge(t.Context()))
	dir := filepath.Join(t.TempDir(), "db")
	must(t, db.Checkpoint(dir))
	return dir
}

// openCopy opens a copy of a database, whose caches are empty.
func openCopy(t *testing.T, original string) *DB {
	t.Helper()
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(original)))
	return openDB(t, dir, manyFiles())
}

// withCopy calls fn with such a copy, and deletes it.
func withCopy(t *testing.T, original string, fn func(db *DB)) {
	t.Helper()
	db := openCopy(t, original)
	fn(db)
	must(t, errors.Join(db.Close(), os.RemoveAll(db.dir)))
}

// digestOfRows scans a column family, and returns the number and a hash of its rows.
func digestOfRows(n *rocks.DB, cf, direction int) (string, error) {
	sc := n.NewScan(cf, nil, nil, nil, direction|scanPast, nil)
	defer sc.Close()
	hash := xxhash.New()
	rows := 0
	for key, value, ok := sc.Next(); ok; key, value, ok = sc.Next() {
		fmt.Fprintf(hash, "%d %s%s", len(key), key, value)
		rows++
	}
	return fmt.Sprintf("%d rows with the hash %x", rows, hash.Sum64()), sc.Err
}

// RocksDB swallows some read errors during a scan, and silently skips the rest of that level's rows (see
// native_reads.cc).
func TestAScanWithAFailedReadIsCompleteOrFails(t *testing.T) {
	testenv.Long(t)
	o := manyFiles()
	o.ReadOnly = true
	dir := layeredDB(t)
	for _, cf := range []int{cfDocs, cfSnippetMeta, cfVectors} {
		for _, direction := range []int{0, scanReverse} {
			want, err := digestOfRows(openDB(t, dir, o).rocks, cf, direction)
			must(t, err)
			eachFault(t, allFaults, 7, func(fault faulttest.Fault) bool {
				shared := newShared(t, o)
				db, err := Open(dir, o, shared)
				must(t, err)
				defer func() { must(t, db.Close()) }()
				return fault.During(dir, func() {
					if got, err := digestOfRows(db.rocks, cf, direction); err == nil && got != want {
						t.Errorf("%s, direction %d, %+v: no error, and %s instead of %s",
							rocks.FamilyName(cf), direction, fault, got, want)
					}
				})
			})
		}
	}
}

// question is a request to the collection of layeredDB. Its answer has all that a client would see.
type question func(ctx context.Context, db *DB, v *View) (answer any, err error)

func searchQuestion(t *testing.T, q snippet.Search) question {
	q.Limit = 15
	must(t, q.Normalize())
	return func(ctx context.Context, db *DB, _ *View) (any, error) {
		q := q
		result, _, err := db.search(ctx, "c", &q)
		if err != nil {
			return nil, err
		}
		var hits []any
		for _, hit := range result.Hits {
			hits = append(hits, hit.Document.ID, hit.Content, hit.Score)
		}
		return hits, nil
	}
}

func listQuestion(q snippet.ListQuery) question {
	q.Limit = snippet.MaxPage
	return func(ctx context.Context, _ *DB, v *View) (any, error) {
		page, err := v.Documents(ctx, 1, q)
		if err != nil {
			return nil, err
		}
		var texts []any
		for i := range page.Documents { // as an export does
			snippets, err := v.Snippets(ctx, 1, &page.Documents[i], 0, 0, true)
			if err != nil {
				return nil, err
			}
			texts = append(texts, snippets)
		}
		return []any{page.NextCursor, texts}, nil
	}
}

func questions(t *testing.T) map[string]question {
	kind, err := snippet.ParseFilter("filter", []byte(`{"kind": 2}`))
	must(t, err)
	return map[string]question{
		"text":     searchQuestion(t, snippet.Search{Text: "snippet d11*"}),
		"typo":     searchQuestion(t, snippet.Search{Text: "snipet", Typos: true, Owners: []snippet.Owner{owner(1)}}),
		"phrase":   searchQuestion(t, snippet.Search{Text: `"snippet 1"`}),
		"vector":   searchQuestion(t, snippet.Search{Vector: testVector(128, 1)}),
		"hybrid":   searchQuestion(t, snippet.Search{Text: "snippet", Vector: testVector(128, 1), Filter: kind}),
		"export":   listQuestion(snippet.ListQuery{}),
		"newest":   listQuestion(snippet.ListQuery{Order: snippet.ByCreatedDesc, Owner: owner(2)}),
		"filtered": listQuestion(snippet.ListQuery{Order: snippet.ByIDDesc, Filter: kind}),
		"count": func(ctx context.Context, _ *DB, v *View) (any, error) {
			q := snippet.ListQuery{Filter: kind, Limit: snippet.MaxPage}
			count, err := v.Count(ctx, 1, q, "")
			if err != nil {
				return nil, err
			}
			if count != nil {
				return fmt.Sprint(count.Documents), nil
			}
			page, err := v.Documents(ctx, 1, q) // there is no filter index yet
			if err != nil {
				return nil, err
			}
			return fmt.Sprint(len(page.Documents)), nil
		},
		"feed": func(ctx context.Context, _ *DB, v *View) (any, error) {
			batch, err := v.Changes(ctx, 1, snippet.Owner{}, feed.Position{Scanning: true}, 1000)
			if err != nil {
				return nil, err
			}
			var ids []string
			for _, change := range batch.Changes {
				ids = append(ids, change.ID)
			}
			return []any{ids, batch.More}, nil
		},
	}
}

func (q question) ask(ctx context.Context, db *DB) (string, error) {
	v, err := db.View()
	if err != nil {
		return "", err
	}
	defer v.Close()
	answer, err := q(ctx, db, v)
	return fmt.Sprint(answer), err
}

// If a disk read fails during a request, the request must either fail or return the right result. A later request must
// return the right result, which shows that no index or cache has kept incomplete data.
func TestARequestWithAFailedReadIsRightOrFails(t *testing.T) {
	testenv.Long(t)
	dir := layeredDB(t)
	for name, q := range questions(t) {
		var want string
		withCopy(t, dir, func(db *DB) {
			var err error
			want, err = q.ask(t.Context(), db)
			must(t, err)
		})
		if len(want) < len("29") || want == "[]" {
			t.Fatalf("%s finds nothing: %s", name, want)
		}
		eachFault(t, someFaults, 61, func(fault faulttest.Fault) (hit bool) {
			withCopy(t, dir, func(db *DB) {
				hit = fault.During(db.dir, func() {
					if got, err := q.ask(t.Context(), db); err == nil && got != want {
						t.Errorf("%s, %+v: no error, and %.200s instead of %.200s", name, fault, got, want)
					}
				})
				eventually(t, name+" succeeds again", func() bool { // a load that has failed may still be ending
					got, err := q.ask(t.Context(), db)
					if err == nil && got != want {
						t.Errorf("%s, after %+v: %.200s instead of %.200s", name, fault, got, want)
					}
					return err == nil
				})
			})
			return hit
		})
	}
}

// A failed disk read during a compaction loses no data. If the compaction fails, the next commit fails too, which stops
// the node.
func TestACompactionWithAFailedReadLosesNothing(t *testing.T) {
	testenv.Long(t)
	dir := layeredDB(t)
	restartAndRead := func(db *DB) (digests string, err error) {
		if err := db.Close(); err != nil {
			return "", err
		}
		if db, err = Open(db.dir, manyFiles(), newShared(t, manyFiles())); err != nil {
			return "", err
		}
		for cf := range cfWords {
			digest, failed := digestOfRows(db.rocks, cf, 0)
			digests += digest + "\n"
			err = errors.Join(err, failed)
		}
		return digests, errors.Join(err, db.Close(), os.RemoveAll(db.dir))
	}
	want, err := restartAndRead(openCopy(t, dir))
	must(t, err)
	var restarts sync.WaitGroup // they overlap, because Close waits for the sleep after a failed compaction
	defer restarts.Wait()
	eachFault(t, allFaults, 47, func(fault faulttest.Fault) bool {
		db := openCopy(t, dir)
		var failed error
		hit := fault.During(db.dir, func() {
			failed = errors.Join(
				db.rocks.CompactFamily(cfDocs, 1),
				db.rocks.CompactFamily(cfSnippetMeta, 1),
				db.rocks.CompactFamily(cfVectors, 1),
			)
		})
		b := db.NewBatch()
		if err := db.Commit(b, db.Position()); failed != nil && err == nil {
			t.Errorf("%+v: a commit succeeds after %v", fault, failed)
		}
		b.Destroy()
		restarts.Go(func() {
			if got, err := restartAndRead(db); err != nil || got != want {
				t.Errorf("%+v, with the error %v: the rows are\n%s%v\nwant\n%s", fault, failed, got, err, want)
			}
		})
		return hit
	})
}

func TestABatchWithAFailedReadIsNotCommitted(t *testing.T) {
	dir := layeredDB(t)
	for name, read := range map[string]func(b *Batch) error{
		"a point read": func(b *Batch) error {
			_, err := b.Document(1, "d050")
			return err
		},
		"a scan that ends among the batch's own rows": func(b *Batch) error {
			for _, id := range []string{"x", "y"} {
				putNew(b, cfListing, appendOwnerIDKey(nil, 1, owner(1), id), "")
			}
			_, _, err := b.OwnerDocuments(1, owner(1), 1)
			return err
		},
	} {
		withCopy(t, dir, func(db *DB) {
			b := db.NewBatch()
			defer b.Destroy()
			faulttest.Fault{Kind: faulttest.Read}.During(db.dir, func() {
				if err := read(b); err == nil {
					t.Errorf("%s succeeds", name)
				}
			})
			if err := db.Commit(b, db.Position()); err == nil {
				t.Errorf("the batch is committed after %s has failed", name)
			}
		})
	}
}

func TestDamageIsAReadThatFailsAgain(t *testing.T) {
	dir := layeredDB(t)
	for name, read := range map[string]func(n *rocks.DB) error{
		"point read": func(n *rocks.DB) error {
			_, err := n.Get(cfDocs, nil, appendDocumentKey(nil, 1, "d050"), nil)
			return err
		},
		"scan": func(n *rocks.DB) error {
			_, err := digestOfRows(n, cfDocs, 0)
			return err
		},
		"reverse scan": func(n *rocks.DB) error {
			_, err := digestOfRows(n, cfDocs, scanReverse)
			return err
		},
	} {
		withCopy(t, dir, func(db *DB) {
			st := &Store{}
			st.current.Store(&generation{db: db, pins: newPins()})
			backgroundErrors := func() uint64 {
				stats, err := st.Stats()
				must(t, err)
				return stats.BackgroundErrors
			}
			faulttest.Fault{Kind: faulttest.Read, Lasting: true}.During(db.dir, func() {
				must(t, st.Damage()) // nothing has failed yet
				if read(db.rocks) == nil {
					t.Errorf("the %s succeeds", name)
				}
				if err := st.Damage(); err == nil || !strings.Contains(err.Error(), "Input/output error") {
					t.Errorf("while the %s fails, the damage is %v", name, err)
				}
			})
			during := backgroundErrors()
			must(t, st.Damage())
			if after := backgroundErrors(); during != 1 || after != 0 {
				t.Errorf("%s: %d errors are reported during the fault, and %d after it", name, during, after)
			}
		})
	}
}
