package storage

import (
	"context"
	"iter"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// pausedRebuild is a database in which a rebuild of the text index can't end before resume is closed.
type pausedRebuild struct {
	wordsDB
	resume chan struct{}
}

func (p pausedRebuild) View() (textindex.View, error) {
	v, err := p.wordsDB.View()
	return pausedView{v, p.resume}, err
}

type pausedView struct {
	textindex.View
	resume chan struct{}
}

func (v pausedView) VectorOwners(ctx context.Context, coll uint32, failed *error) iter.Seq[snippet.Owner] {
	select {
	case <-v.resume:
	case <-ctx.Done():
	}
	return v.View.VectorOwners(ctx, coll, failed)
}

// An index that another release has built may lack terms, so searches in it must not claim to be exact.
func TestSearchesSayThatTheTextIndexIsOutdated(t *testing.T) {
	st, current := storeNotes(t, []int{1, 2, 3}), storeNotes(t, []int{4, 5, 6})
	db, release := st.DB()
	defer release()
	v, err := db.View()
	must(t, err)
	c, err := v.Collection("c")
	v.Close()
	must(t, err)
	record := reindexed(t, db, c)
	record.Version--
	row, err := proto.Marshal(record)
	must(t, err)
	putWords(t, db, map[string][]byte{wordsKey(c.ID, "a"): row})
	resume := make(chan struct{})
	reopenWords(t, db, pausedRebuild{wordsDB{db}, resume}, textindex.Options{})

	check := func(q snippet.Search, warning string) {
		t.Helper()
		must(t, q.Normalize())
		alone, _, err := st.Search(t.Context(), "c", &q)
		must(t, err)
		var parts []rank.Shard
		for _, shard := range []*Store{current, st} {
			part, err := shard.Part(t.Context(), "c", &q)
			must(t, err)
			defer part.Close()
			parts = append(parts, part)
		}
		merged, err := rank.ScatterGather(t.Context(), &q, snippet.Cosine, parts, nil)
		must(t, err)
		for _, result := range []*snippet.SearchResult{alone, merged} {
			if result.Warning != warning || result.Exact != (warning == "") {
				t.Errorf("%q: exact is %t, and the warning %q", q.Text, result.Exact, result.Warning)
			}
		}
	}
	check(snippet.Search{Text: "quorum"}, snippet.WarningOutdatedIndex)
	check(snippet.Search{Text: "Straße"}, snippet.WarningOutdatedIndex)
	check(snippet.Search{Vector: snippet.VectorOf([]float32{1, 0, 0, 0})}, "")
	if n := db.words.Stats().Reindexing; n != 1 {
		t.Errorf("%d collections are being reindexed, want 1", n)
	}
	close(resume)
	reindexed(t, db, c)
	check(snippet.Search{Text: "quorum"}, "")
}
