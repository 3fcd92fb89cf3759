package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// feedStep is a request that a consumer should send, and its response: a page, or an error code.
type feedStep struct {
	query, page string
	code        wire.Code
}

func serveFeed(t *testing.T, steps ...feedStep) *script {
	return &script{serve: func(n int, w http.ResponseWriter, r *http.Request) error {
		step := steps[min(n, len(steps))-1]
		query := strings.TrimSuffix("consistency=linearizable&"+step.query, "&")
		if r.URL.Path != "/v1/collections/c/changes" || r.URL.RawQuery != query {
			t.Errorf("request %d is %s, want the query %s", n, r.URL, query)
		}
		switch {
		case step.code != "":
			writeProblem(w, step.code, "", 0, "")
		case step.page == "":
			return io.ErrUnexpectedEOF
		default:
			_, _ = io.WriteString(w, step.page)
		}
		return nil
	}}
}

func describeEvent(e FeedEvent, err error) string {
	switch {
	case err != nil:
		return "error " + string(CodeOf(err))
	case e.Reset:
		return "reset @" + e.Cursor
	case e.CaughtUp:
		return "caught up @" + e.Cursor
	}
	return fmt.Sprintf("%s deleted=%v @%s", e.Change.ID, e.Change.Deleted, e.Cursor)
}

func TestChanges(t *testing.T) {
	for name, tc := range map[string]struct {
		o     FeedOptions
		steps []feedStep
		want  []string
	}{
		"a page's cursor comes with its last change": {
			FeedOptions{PageSize: 2},
			[]feedStep{
				{query: "limit=2", page: `{"changes":[{"id":"a"},{"id":"b"}],"cursor":"1","more":true}`},
				{query: "cursor=1&limit=2", page: `{"changes":[],"cursor":"2","more":true}`},
				{query: "cursor=2&limit=2", page: `{"changes":[{"id":"c"},{"id":"a","deleted":true}],"cursor":"3"}`},
			},
			[]string{
				"reset @", "a deleted=false @", "b deleted=false @1", "c deleted=false @2", "a deleted=true @3",
				"caught up @3",
			},
		},
		"an expired cursor starts over": {
			FeedOptions{Cursor: "old", Owner: &wire.Owner{Type: "t", ID: "o"}},
			[]feedStep{
				{query: "cursor=old&owner_id=o&owner_type=t", code: wire.CodeWrongCluster},
				{query: "cursor=old&owner_id=o&owner_type=t", code: wire.CodeCursorExpired},
				{query: "owner_id=o&owner_type=t", page: `{"changes":[{"id":"a"}],"cursor":"1"}`},
			},
			[]string{"reset @", "a deleted=false @1", "caught up @1"},
		},
		"a follower waits, fails over, and ends with the collection": {
			FeedOptions{Cursor: "1", Follow: true},
			[]feedStep{
				{query: "cursor=1", page: `{"changes":[],"cursor":"2"}`},
				{query: "cursor=2&max_wait=20s"},
				{query: "cursor=2&max_wait=20s", page: `{"changes":[{"id":"a"}],"cursor":"3"}`},
				{query: "cursor=3&max_wait=20s", code: wire.CodeNotFound},
			},
			[]string{"caught up @2", "a deleted=false @3", "caught up @3", "error not_found"},
		},
		"a follower that never reaches a node gives up": {
			FeedOptions{Follow: true}, []feedStep{{}}, []string{"error "},
		},
		"no cursor can't expire": {
			FeedOptions{}, []feedStep{{code: wire.CodeCursorExpired}}, []string{"error cursor_expired"},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var got []string
			for event, err := range serveFeed(t, tc.steps...).client(t, 2, Options{}).Changes(t.Context(), "c", tc.o) {
				got = append(got, describeEvent(event, err))
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("%s:\n got %q\nwant %q", name, got, tc.want)
			}
		})
	}
}

func TestAFollowerOutlastsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := time.Now().Add(10 * DefaultTimeout)
		s := &script{serve: func(n int, w http.ResponseWriter, _ *http.Request) error {
			if n > 1 && time.Now().Before(back) {
				return io.ErrUnexpectedEOF
			}
			_, _ = io.WriteString(w, `{"changes":[{"id":"a"}],"cursor":"1"}`)
			return nil
		}}
		for _, err := range s.client(t, 3, Options{}).Changes(t.Context(), "c", FeedOptions{Follow: true}) {
			if err != nil {
				t.Fatal(err)
			}
			if time.Now().After(back) {
				return
			}
		}
		t.Error("the feed ended")
	})
}

func TestALongPollOutlastsTheTimeoutsButNotItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &script{serve: func(_ int, w http.ResponseWriter, r *http.Request) error {
			wait, _ := time.ParseDuration(r.URL.Query().Get(wire.ParamMaxWait))
			if !sleep(r.Context(), wait) {
				return r.Context().Err()
			}
			_, _ = io.WriteString(w, `{"changes":[],"cursor":"1"}`)
			return nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), 5*followWait/2)
		defer cancel()
		var last error
		for _, last = range s.client(t, 1, Options{Timeout: time.Second}).Changes(ctx, "c", FeedOptions{Follow: true}) {
		}
		if !errors.Is(last, context.DeadlineExceeded) || len(s.at) != 4 {
			t.Errorf("%d requests, error %v", len(s.at), last)
		}
	})
}
