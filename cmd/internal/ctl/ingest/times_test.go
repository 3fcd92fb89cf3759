package ingest

import (
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAnEditInPartsKeepsNoTime(t *testing.T) {
	old := wire.DocumentInput{CreatedAt: at(10), SavedAt: at(20)}
	for name, c := range map[string]struct {
		doc  wire.DocumentInput
		want int64 // 0: now
	}{
		"the same":         {wire.DocumentInput{CreatedAt: at(10)}, 20},
		"a newer export":   {wire.DocumentInput{CreatedAt: at(10), SavedAt: at(30), Title: "t"}, 30},
		"microseconds":     {wire.DocumentInput{CreatedAt: &wire.Time{Time: time.Unix(20, 1000)}, Title: "t"}, 0},
		"another title":    {wire.DocumentInput{CreatedAt: at(10), Title: "t"}, 0},
		"an expiry":        {wire.DocumentInput{CreatedAt: at(10), ExpiresAt: at(99)}, 0},
		"another creation": {wire.DocumentInput{CreatedAt: at(5)}, 0},
	} {
		var got int64
		if saved := savedAfter(&c.doc, &storedVersion{doc: old, updated: at(25).Time}); saved != nil {
			got = saved.Unix()
		}
		if got != c.want {
			t.Errorf("%s: the time is %d, want %d", name, got, c.want)
		}
	}
}

func TestPartsOverAnOriginalAreSavedNow(t *testing.T) {
	old := storedVersion{doc: wire.DocumentInput{CreatedAt: at(10)}, updated: at(10).Time}
	if saved := savedAfter(&wire.DocumentInput{CreatedAt: at(20)}, &old); saved != nil {
		t.Errorf("they are saved at %v", saved)
	}
}

func TestANewTextDoesNotGetAnInheritedExpiryBack(t *testing.T) {
	old := wire.DocumentInput{CreatedAt: at(10), ExpiresAt: at(99)}
	old.Metadata = []byte(`{"_snipdb_replaced_text":{"expires_ms":99000,"own_expires_ms":0}}`)
	doc := wire.DocumentInput{CreatedAt: at(20), ExpiresAt: at(99), Snippets: []wire.SnippetInput{{Content: "new"}}}
	if got := expiryAfter(&doc, &storedVersion{doc: old}); !got.Never {
		t.Errorf("the new text expires at %v", got.Time)
	}
}

func at(seconds int64) *wire.Time { return &wire.Time{Time: time.Unix(seconds, 0)} }
