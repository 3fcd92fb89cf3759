package client

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestADeletionThatFailsHalfwaySaysSo(t *testing.T) {
	var requests atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 1 {
			w.Header().Set("Content-Type", wire.TypeJSON)
			_, _ = w.Write([]byte(`{"deleted":1000,"more":true}`))
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusForbidden)
		_, _ = w.Write([]byte(`{"code":"forbidden","outcome":"not_applied"}`))
	}))
	defer node.Close()
	cl, err := New([]string{node.URL}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for _, want := range []int{1000, 0} {
		deleted, _, err := cl.DeleteMatching(t.Context(), "c", Filter{CreatedBefore: time.Now()})
		if deleted != want || CodeOf(err) != wire.CodeForbidden || OutcomeUnknown(err) != (want > 0) {
			t.Errorf("deleted %d of %d, outcome unknown: %t, error: %v", deleted, want, OutcomeUnknown(err), err)
		}
	}
}

func TestAnyFailureAfterTheFirstRoundIsUnknown(t *testing.T) {
	errs := []error{nil, ErrClosed}
	_, _, err := repeatWhileMore(http.MethodDelete, "c", nil, func() (int, bool, Meta, error) {
		next := errs[0]
		errs = errs[1:]
		return 1, true, Meta{}, next
	})
	if !errors.Is(err, ErrClosed) || !OutcomeUnknown(err) {
		t.Errorf("got %v, want ErrClosed with an unknown outcome", err)
	}
}
