package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// These tests are about calls of remember and forget whose history doesn't fit into one batch.

const (
	rememberPath = "/v1/collections/c/remember"
	forgetPath   = "/v1/collections/c/forget"
	// longHistory is a number of versions that takes three batches.
	longHistory = 2*snippet.MaxBatch + 50
	// replaceHead overwrites the current version of putHistory, which shortens the history's lifetime.
	replaceHead = `{"id":"v0","text":"at home","days":30}`
)

// farOff is when the versions of putHistory expire. Permanent ones would be suspended, and keep their lifetimes.
var farOff = wire.Time{Time: time.Date(2999, 1, 1, 0, 0, 0, 0, time.UTC)}

// putHistory stores the fact v0 with its former versions v1, v2 and so on. The versions form a binary tree, which is
// read faster than a chain. The versions in notes are ordinary documents.
func (n *node) putHistory(t *testing.T, versions int, notes ...int) {
	t.Helper()
	n.putHistoryOf(t, nil, versions, notes...)
}

func (n *node) putHistoryOf(t *testing.T, owner *wire.Owner, versions int, notes ...int) {
	t.Helper()
	var ops []wire.Operation
	for i := range versions {
		text := fmt.Sprint("place", i)
		metadata := map[string]any{}
		if !slices.Contains(notes, i) {
			metadata["text_sha256"] = fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
		}
		if i > 0 {
			metadata["_snipdb_replaced_by"] = fmt.Sprint("v", (i-1)/2)
		}
		doc := &wire.DocumentInput{Owner: owner, Content: wire.Content{text}, Metadata: []byte(toJSON(t, metadata))}
		doc.ExpiresAt = &farOff
		ops = append(ops, wire.Operation{Op: wire.OpPutDoc, ID: fmt.Sprint("v", i), Doc: doc})
	}
	for batch := range slices.Chunk(ops, snippet.MaxBatch) {
		n.want(t, 200, nil, "POST", "/v1/collections/c/batch", `{"operations":`+toJSON(t, batch)+`}`)
	}
}

func toJSON(t *testing.T, value any) string {
	t.Helper()
	encoded, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	return string(encoded)
}

// permanentDocuments returns how many documents never expire, or not before farOff.
func (n *node) permanentDocuments(t *testing.T) (permanent int) {
	t.Helper()
	for path := "/v1/collections/c/docs?limit=1000"; ; {
		var page wire.DocumentList
		n.want(t, 200, &page, "GET", path, "")
		for _, doc := range page.Items {
			if doc.ExpiresAt == nil || !doc.ExpiresAt.Before(farOff.Time) {
				permanent++
			}
		}
		if page.NextCursor == "" {
			return permanent
		}
		path = "/v1/collections/c/docs?limit=1000&cursor=" + page.NextCursor
	}
}

// longCalls leave so many permanent documents of a long history with the note v1.
var longCalls = map[string]struct {
	path, body string
	permanent  int
}{
	"remember": {rememberPath, replaceHead, 1},
	"forget":   {forgetPath, `{"ids":["v0"]}`, 1},
}

//test:long
func TestARetryFinishesALongHistoryWhicheverCommandHasFailed(t *testing.T) {
	for name, call := range longCalls {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, nil)
			var left atomic.Int32
			n.onPropose = func(context.Context, *command.Command) error {
				if left.Add(-1) == 0 {
					return &contract.NotAppliedError{Cause: contract.ErrExpired}
				}
				return nil
			}
			for failing := int32(1); ; failing++ {
				n.putHistory(t, longHistory, 1)
				key := []string{wire.HeaderIdempotencyKey, fmt.Sprint("key", failing)}
				left.Store(failing)
				first := n.do(t, "POST", call.path, call.body, key...)
				left.Store(0)
				if first.status == 200 {
					if failing < 4 {
						t.Fatalf("the call took only %d commands", failing-1)
					}
					return
				}
				hasChanged := n.permanentDocuments(t) != longHistory
				if saysSo := !strings.Contains(string(first.body), `"not_applied"`); saysSo != hasChanged {
					t.Errorf("command %d failed, changed = %v, and the response is %s", failing, hasChanged, first.body)
				}
				n.want(t, 200, nil, "POST", call.path, call.body, key...)
				if got := n.permanentDocuments(t); got != call.permanent {
					t.Errorf("command %d failed, and the retry left %d permanent documents", failing, got)
				}
				n.want(t, 204, nil, "DELETE", "/v1/collections/c", "")
			}
		})
	}
}

// The first attempt pauses before it reads, or before one of its commands. Meanwhile a retry gets its response, and the
// history is stored again.
//
//test:long
func TestALateAttemptSparesAHistoryThatWasStoredAgain(t *testing.T) {
	for name, call := range longCalls {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, nil)
			var left atomic.Int32
			var key []string
			pause := func() error {
				if left.Add(-1) == 0 {
					n.want(t, 200, nil, "POST", call.path, call.body, key...)
					n.putHistory(t, longHistory, 1)
				}
				return nil
			}
			var beforeReading atomic.Bool
			n.onView = func(context.Context, contract.Consistency) error {
				if beforeReading.Swap(false) {
					return pause()
				}
				return nil
			}
			n.onPropose = func(context.Context, *command.Command) error { return pause() }
			for before := range int32(4) {
				n.putHistory(t, longHistory, 1)
				key = []string{wire.HeaderIdempotencyKey, fmt.Sprint("key", before)}
				beforeReading.Store(before == 0)
				left.Store(max(before, 1))
				n.want(t, 200, nil, "POST", call.path, call.body, key...)
				if got := n.permanentDocuments(t); got != longHistory {
					t.Errorf("after a pause before command %d, only %d documents are as stored", before, got)
				}
				n.want(t, 204, nil, "DELETE", "/v1/collections/c", "")
			}
		})
	}
}

//test:long
func TestARefusedFactLeavesALongHistoryAlone(t *testing.T) {
	n := startNode(t, nil)
	n.putHistory(t, longHistory)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/taken", `{"content":"A","owner":{"type":"user","id":"ben"}}`)
	tooLarge := `{"text":"` + strings.Repeat("at home. ", 300_000) + `","id":"v0","days":30}`
	longTitle := `{"text":"at home","title":"` + strings.Repeat("x", 100_000) + `","id":"v0","days":30}`
	for _, body := range []string{tooLarge, longTitle} {
		if got := n.do(t, "POST", rememberPath, body); !strings.Contains(string(got.body), `"not_applied"`) {
			t.Errorf("got %d %.300s, want a refusal", got.status, got.body)
		}
	}
	if got := n.permanentDocuments(t); got != longHistory+1 {
		t.Errorf("%d documents are still permanent, want %d", got, longHistory+1)
	}
}

//test:long
func TestAFactThatAQuotaRefusesLeavesALongHistoryAlone(t *testing.T) {
	n := startNode(t, nil)
	n.putHistoryOf(t, &wire.Owner{Type: "user", ID: "ana"}, longHistory)
	n.want(t, 200, nil, "PUT", "/v1/collections/c", fmt.Sprintf(`{"quota":{"documents":%d}}`, longHistory))
	const shorter = `{"text":"at home","replaces":["v0"],"days":30}`
	refused := n.want(t, 403, nil, "POST", rememberPath, shorter, wire.HeaderIdempotencyKey, "key").problem(t)
	if got := n.permanentDocuments(t); refused.Outcome != contract.OutcomeNotApplied || got != longHistory {
		t.Errorf("the refusal is %+v, and %d documents are still permanent", refused, got)
	}
}

// interruptRemember sends replaceHead with these headers, and fails it after its first command.
func (n *node) interruptRemember(t *testing.T, headers ...string) {
	var commands atomic.Int32
	n.onPropose = func(context.Context, *command.Command) error {
		if commands.Add(1) == 2 {
			return contract.ErrNoLeader
		}
		return nil
	}
	n.want(t, 504, nil, "POST", rememberPath, replaceHead, headers...)
}

//test:long
func TestARepeatedRememberWithoutAKeyFinishesALongHistory(t *testing.T) {
	n := startNode(t, nil)
	n.putHistory(t, longHistory)
	n.interruptRemember(t)
	n.remember(t, replaceHead)
	if got := n.permanentDocuments(t); got != 0 {
		t.Errorf("%d documents are still permanent", got)
	}
}

//test:long
func TestAReplayOfRememberSparesAVersionThatWasChangedSince(t *testing.T) {
	n := startNode(t, nil)
	n.putHistory(t, longHistory)
	key := []string{wire.HeaderIdempotencyKey, "key"}
	n.interruptRemember(t, key...)
	n.remember(t, replaceHead, key...)
	n.want(t, 200, nil, "PATCH", fmt.Sprint(stepsPath, "/v", longHistory-1), `{"expires_at":null}`)
	n.remember(t, replaceHead, key...)
	if got := n.permanentDocuments(t); got != 1 {
		t.Errorf("%d documents are permanent, want the one that was patched", got)
	}
}

// A limit that admits one command at a time must admit a whole call, and also the rest of one that has failed.
func TestARateLimitCountsACallOfSeveralCommandsOnce(t *testing.T) {
	n := startNode(t, nil)
	limit := func(name string) {
		const limits = `{"rate_limits":[{"scope":"collection","name":%q,"writes_per_second":0.01,"burst":1}]}`
		n.want(t, 200, nil, "PUT", "/v1/cluster/limits", fmt.Sprintf(limits, name))
	}
	n.putHistory(t, longHistory)
	n.onPropose = func(_ context.Context, c *command.Command) error {
		if c.GetIdempotency() != nil && len(c.GetBatch().GetMutations()) > 2 {
			return &contract.NotAppliedError{Cause: contract.ErrExpired}
		}
		return nil
	}
	n.want(t, 504, nil, "POST", rememberPath, replaceHead, wire.HeaderIdempotencyKey, "key")
	n.onPropose = nil
	limit("c")
	n.remember(t, replaceHead, wire.HeaderIdempotencyKey, "key")
	n.want(t, 429, nil, "POST", forgetPath, `{"ids":["v0"]}`)

	limit("other")
	n.putHistory(t, longHistory)
	limit("c")
	n.want(t, 200, nil, "POST", forgetPath, `{"ids":["v0"]}`)
}

//test:long
func TestARetriedForgetSaysNothingUntrue(t *testing.T) {
	retry := func(t *testing.T, n *node, ids []string) (first, second wire.ForgetResult) {
		body := toJSON(t, wire.ForgetInput{IDs: ids})
		n.want(t, 200, &first, "POST", forgetPath, body, wire.HeaderIdempotencyKey, "key")
		n.want(t, 200, &second, "POST", forgetPath, body, wire.HeaderIdempotencyKey, "key")
		return first, second
	}
	t.Run("the stored result has lost its metadata", func(t *testing.T) {
		n := startNode(t, nil)
		n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/note", `{"content":"A note"}`)
		ids := []string{n.remember(t, `{"text":"A fact","replaces":["note"]}`).ID}
		metadata := `"metadata":{"source":"` + strings.Repeat("x", 60_000) + `"}`
		for i := range 20 {
			n.remember(t, fmt.Sprintf(`{"id":"a%d","text":"A",%s}`, i, metadata))
			n.remember(t, fmt.Sprintf(`{"id":"b%d","text":"B","replaces":["a%[1]d"]}`, i))
			n.remember(t, fmt.Sprintf(`{"id":"c%d","text":"C","replaces":["b%[1]d"]}`, i))
			ids = append(ids, fmt.Sprint("b", i))
		}
		first, second := retry(t, n, ids)
		if !slices.Equal(first.Kept, []string{"note"}) || !reflect.DeepEqual(first, second) {
			t.Errorf("the first response is %+v, and the retry's %+v", first, second)
		}
	})
	t.Run("a named version is far back in a long history", func(t *testing.T) {
		n := startNode(t, nil)
		n.putHistory(t, longHistory)
		ids := []string{"v0", fmt.Sprint("v", longHistory-1)}
		if _, second := retry(t, n, ids); !slices.Equal(second.Forgotten, ids) {
			t.Errorf("the retry's response is %+v", second)
		}
	})
}
