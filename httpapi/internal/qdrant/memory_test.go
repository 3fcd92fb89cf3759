package qdrant

import (
	"context"
	"runtime"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // this one empties the sync.Pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// A charge that is too low lets a filter take the node down, and one that is too high refuses what would fit.
func TestFiltersAreChargedWhatTheyKeep(t *testing.T) {
	testenv.Long(t)
	const n = 12_000
	should := func(condition string) string { return `{"should":[` + repeat(condition, n) + `]}` }
	deep := "k$i" + strings.Repeat(".a", maxSteps-1)
	words := `{"key":"a","match":{"text":"` + repeat("w$i", n) + `"}}`
	for _, c := range []struct {
		filter string
		most   int64 // bytes for each item
	}{
		{should(`{}`), 600},
		{should(`{"key":"a","match":{"value":"v$i"}}`), 1300},
		{should(`{"key":"a","range":{"gt":$i},"x":null}`), 1400},
		{should(`{"key":"` + deep + `","match":{"value":1}}`), 3000},
		{should(`{"is_empty":{"key":"` + deep + `"}}`), 2500},
		{should(`{"must_not":{"is_null":{"key":"a.k$i.b"}}}`), 1800},
		{`{"has_id":[` + repeat("$i", n) + `]}`, 120},
		{`{"key":"a","match":{"any":[` + repeat(`"v$i"`, n) + `]}}`, 180},
		{strings.Replace(words, "text", "text_any", 1), 80},
		{strings.Repeat(`{"must":[{},`, 30) + words + strings.Repeat(`]}`, 30), 80},
	} {
		account := &budget.Account{}
		ctx := budget.With(t.Context(), account)
		before := liveHeap()
		f := &filter{}
		if err := jsonbody.Decode(ctx, []byte(c.filter), f); err != nil {
			t.Fatal(err)
		}
		s, err := f.selection(ctx, true)
		if err != nil {
			t.Fatal(err)
		}
		kept := (liveHeap() - before - int64(len(c.filter))) / n // a copy of the body is free
		runtime.KeepAlive([]any{f, s})
		charged := account.Used() / n
		t.Logf("%.60s: an item keeps %d bytes, and is charged %d", c.filter, kept, charged)
		if charged < kept || charged > c.most {
			t.Errorf("want a charge of %d to %d", kept, c.most)
		}
	}
}

// expiring is a context whose deadline passes after a given number of checks.
type expiring struct {
	context.Context
	checks int
}

func (e *expiring) Err() error {
	e.checks--
	if e.checks < 0 {
		return context.DeadlineExceeded
	}
	return nil
}

func TestCompilingEndsAtTheDeadline(t *testing.T) {
	for _, body := range []string{
		`{"should":[` + repeat(`{"is_empty":{"key":"a"}}`, 100) + `]}`,
		`{"key":"a","match":{"any":[` + repeat("$i", 100) + `]}}`,
		`{"key":"a","match":{"text":"` + repeat("w$i", 100) + `"}}`,
	} {
		_, err := decodeFilter(t, body).selection(&expiring{t.Context(), 50}, true)
		if apierr.Translate(err).Code != wire.CodeTimeout {
			t.Errorf("%.40s: %v", body, err)
		}
	}
}

// Lists beyond the limits of requirements and pushdowns select the same points.
func TestListsThatAreNotIndexedStillMatch(t *testing.T) {
	const n = maxTerms + 1
	others := repeat(`{"key":"other","match":{"value":$i}}`, fewAlternatives)
	inside := pointWith(t, n-1, `{"a":"w9999","k":{"9999":{"b":null}}}`)
	outside := pointWith(t, n, `{"a":"w","k":{"9999":null}}`)
	for _, list := range []string{
		`{"has_id":[` + repeat("$i", n) + `]}`,
		`{"key":"a","match":{"any":[` + repeat(`"w$i"`, n) + `]}}`,
		`{"key":"a","match":{"text_any":"` + repeat("w$i", n) + `"}}`,
		repeat(`{"is_null":{"key":"k.$i.b"}}`, n),
	} {
		s := selectionOf(t, `{"should":[`+others+","+list+`]}`)
		if !s.holds(inside) || !s.filter.Matches(inside.payload) || s.holds(outside) {
			t.Errorf("%.40s selects the wrong points", list)
		}
	}
}
