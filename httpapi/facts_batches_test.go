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
	"github.com/snipdb/snipdb/storage/testenv"
)

// These tests are about calls of forget whose history doesn't fit into one batch.

const (
	rememberPath = "/v1/collections/c/remember"
	forgetPath   = "/v1/collections/c/forget"
	// longHistory is a number of versions that takes three batches.
	longHistory = 2*snippet.MaxBatch + 50
	forgetHead  = `{"ids":["v0"]}`
)

// farOff is when the versions of putHistory expire.
var farOff = wire.Time{Time: time.Date(2999, 1, 1, 0, 0, 0, 0, time.UTC)}

// putHistory stores the fact v0 with its former versions v1, v2 and so on. The versions form a binary tree, which is
// read faster than a chain. The versions in notes are ordinary documents.
func (n *node) putHistory(t *testing.T, versions int, notes ...int) {
	t.Helper()
	var ops []wire.Operation
	for i := range versions {
		text := fmt.Sprint("place", i)
		metadata := map[string]any{}
		if !slices.Contains(notes, i) {
			metadata["text_sha256"] = fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
		}
		if i > 0 {
			successor := fmt.Sprint("v", (i-1)/2)
			metadata["_snipdb_replaced_by"] = successor
			metadata["_snipdb_replaced_text"] = map[string]any{"by": successor, "returns_ms": 0}
		}
		doc := &wire.DocumentInput{Content: wire.Content{text}, Metadata: []byte(toJSON(t, metadata))}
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

func TestALongHistoryIsErasedWhicheverCommandHasFailed(t *testing.T) {
	testenv.Long(t)
	for _, finisher := range []string{"a retry", "the leader"} {
		t.Run(finisher, func(t *testing.T) {
			n := startNode(t, nil)
			var left atomic.Int32
			n.onPropose = func(context.Context, *command.Command) error {
				if left.Add(-1) == 0 {
					return &contract.NotAppliedError{Cause: contract.ErrExpired}
				}
				return nil
			}
			for failing := int32(1); failing <= 4; failing++ {
				n.putHistory(t, longHistory, longHistory-1)
				key := []string{wire.HeaderIdempotencyKey, fmt.Sprint("key", failing)}
				left.Store(failing)
				first := n.do(t, "POST", forgetPath, forgetHead, key...)
				left.Store(0)
				hasChanged := n.permanentDocuments(t) != longHistory
				saysSo := !strings.Contains(string(first.body), `"not_applied"`)
				if first.status == 200 || saysSo != hasChanged {
					t.Errorf("command %d failed, changed = %v, and the response is %s", failing, hasChanged, first.body)
				}
				if finisher == "a retry" || !hasChanged {
					n.want(t, 200, nil, "POST", forgetPath, forgetHead, key...)
				} else {
					n.settleFacts(t)
				}
				if got := n.permanentDocuments(t); got != 1 { // the note
					t.Errorf("command %d failed, and %d documents are left", failing, got)
				}
				n.want(t, 204, nil, "DELETE", "/v1/collections/c", "")
			}
		})
	}
}

// The first attempt pauses before it reads, or before one of its commands. Meanwhile a retry gets its response, and the
// history is stored again.
func TestALateAttemptSparesAHistoryThatWasStoredAgain(t *testing.T) {
	testenv.Long(t)
	n := startNode(t, nil)
	var left atomic.Int32
	var key []string
	pause := func() error {
		if left.Add(-1) == 0 {
			n.want(t, 200, nil, "POST", forgetPath, forgetHead, key...)
			n.putHistory(t, longHistory)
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
		n.putHistory(t, longHistory)
		key = []string{wire.HeaderIdempotencyKey, fmt.Sprint("key", before)}
		beforeReading.Store(before == 0)
		left.Store(max(before, 1))
		n.want(t, 200, nil, "POST", forgetPath, forgetHead, key...)
		if got := n.permanentDocuments(t); got != longHistory {
			t.Errorf("after a pause before command %d, only %d documents are as stored", before, got)
		}
		n.want(t, 204, nil, "DELETE", "/v1/collections/c", "")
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
	resume := n.failSettlements()
	n.want(t, 504, nil, "POST", forgetPath, forgetHead, wire.HeaderIdempotencyKey, "key")
	resume()
	limit("c")
	n.want(t, 200, nil, "POST", forgetPath, forgetHead, wire.HeaderIdempotencyKey, "key")
	n.want(t, 429, nil, "POST", forgetPath, forgetHead)

	limit("other")
	n.putHistory(t, longHistory)
	limit("c")
	n.want(t, 200, nil, "POST", forgetPath, `{"ids":["v0"]}`)
}

func TestARetriedForgetSaysNothingUntrue(t *testing.T) {
	testenv.Long(t)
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
