package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/feed"
	"github.com/snipdb/snipdb/storage/snippet"
)

func (b *backend) Changes(ctx context.Context, c contract.Consistency, in *feed.Request) (*feed.Page, error) {
	v, _, err := b.View(ctx, c)
	if err != nil {
		return nil, err
	}
	q := &feed.Query{Collection: in.Collection, Owner: in.Owner, Limit: in.Limit, Begin: in.Cursor == nil}
	if q.From.Shard = "default"; !q.Begin {
		q.From = in.Cursor.Positions[0]
	}
	batch, err := v.(pinned).Feed(ctx, q)
	if err != nil {
		v.Close()
		return nil, err
	}
	return &feed.Page{
		Parts: []feed.ShardPage{{Batch: batch, Reader: v}},
		End:   feed.Cursor{Positions: []feed.Position{batch.End}},
		More:  batch.More,
		Close: v.Close,
	}, nil
}

func (b *backend) AwaitChange(ctx context.Context, in *feed.Request) {
	wake, topics := make(chan struct{}, 1), in.Topics()
	defer b.state.Notifier().Subscribe(in.Cursor.Positions[0].Complete(), wake, topics...)()
	select {
	case <-wake:
	case <-ctx.Done():
	}
}

const (
	notesDocs    = "/v1/collections/notes/docs/"
	notesChanges = "/v1/collections/notes/changes?"
)

func (n *node) changes(t *testing.T, query string, headers ...string) (page wire.ChangeList) {
	t.Helper()
	n.want(t, 200, &page, "GET", notesChanges+query, "", headers...)
	return page
}

// changeResult is the outcome of a request that has waited.
type changeResult struct {
	wire.ChangeList
	status int
	err    error
}

// follow sends a request from the end of the feed, and returns once it waits.
func (n *node) follow(t *testing.T, token string) <-chan changeResult {
	t.Helper()
	bearer := "Bearer " + token
	cursor := n.changes(t, "", "Authorization", bearer).Cursor
	r, err := http.NewRequest("GET", n.url+notesChanges+"max_wait=25s&cursor="+cursor, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", bearer)
	before, _ := n.server.consumers.Load()
	done := make(chan changeResult, 1)
	go func() {
		var out changeResult
		response, err := n.client.Do(r)
		if out.err = err; err == nil {
			out.status, out.err = response.StatusCode, json.NewDecoder(response.Body).Decode(&out.ChangeList)
			_ = response.Body.Close()
		}
		done <- out
	}()
	waitFor(t, "the consumer to wait", func() bool { now, _ := n.server.consumers.Load(); return now > before })
	return done
}

func TestChanges(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 404, nil, "GET", notesChanges, "")
	n.want(t, 201, nil, "PUT", notesDocs+"b", `{"snippets":[{"content":"x","vector":[1,0]}],"metadata":{"k":1}}`)
	n.want(t, 201, nil, "PUT", notesDocs+"a", `{"owner":{"type":"agent","id":"a1"},"content":"y"}`)
	var stored wire.Document
	n.want(t, 200, &stored, "GET", notesDocs+"b?with_embeddings=true", "")
	page := n.changes(t, "limit=1&with_embeddings=true")
	if want := []wire.Change{{ID: "b", Document: &stored}}; !reflect.DeepEqual(page.Changes, want) || !page.More {
		t.Errorf("the first page is %+v", page)
	}
	n.want(t, 204, nil, "DELETE", notesDocs+"a", "")
	page = n.changes(t, "max_wait=25s&cursor="+page.Cursor)
	deletion := []wire.Change{{ID: "a", Owner: &wire.Owner{Type: "agent", ID: "a1"}, Deleted: true}}
	if !reflect.DeepEqual(page.Changes, deletion) || page.More {
		t.Errorf("the second page is %+v", page)
	}
	for _, query := range []string{"max_wait=0s", "max_wait=1ms", "max_wait=1h&timeout=1s"} {
		if idle := n.changes(t, query+"&cursor="+page.Cursor); len(idle.Changes) > 0 || idle.More || idle.Cursor == "" {
			t.Errorf("%s at the end of the feed: %+v", query, idle)
		}
	}
	for _, query := range []string{
		"cursor=x", "cursor=%00", "cursor=" + page.Cursor[1:], "owner_type=agent&owner_id=a1&cursor=" + page.Cursor,
		"max_wait=-1s", "max_wait=1",
	} {
		n.want(t, 400, nil, "GET", notesChanges+query, "")
	}
	n.want(t, 204, nil, "DELETE", "/v1/collections/notes", "")
	n.want(t, 404, nil, "GET", notesChanges+"cursor="+page.Cursor, "")
	n.want(t, 201, nil, "PUT", notesDocs+"c", `{}`)
	expired := n.want(t, 410, nil, "GET", notesChanges+"cursor="+page.Cursor, "")
	if p := expired.problem(t); p.Code != wire.CodeCursorExpired {
		t.Errorf("the cursor of an earlier collection: %+v", p)
	}
}

func TestChangesWithIDsPerOwner(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/notes", `{"ids":"per_owner"}`)
	const profile = notesDocs + "profile?owner_type=agent&owner_id="
	n.want(t, 201, nil, "PUT", profile+"a", `{"content":"x"}`)
	cursor := n.changes(t, "").Cursor
	n.want(t, 201, nil, "PUT", profile+"b", `{"content":"y"}`)
	n.want(t, 204, nil, "DELETE", profile+"a", "")
	var stored wire.Document
	n.want(t, 200, &stored, "GET", profile+"b", "")
	want := []wire.Change{
		{ID: "profile", Owner: &wire.Owner{Type: "agent", ID: "b"}, Document: &stored},
		{ID: "profile", Owner: &wire.Owner{Type: "agent", ID: "a"}, Deleted: true},
	}
	if got := n.changes(t, "cursor="+cursor).Changes; !reflect.DeepEqual(got, want) {
		t.Errorf("the changes are %+v", got)
	}
}

func TestAPageOfChangesIsBoundedInBytes(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/notes", `{"analyzer":"none"}`)
	const fit = contentPageBytes / snippet.MaxContentBytes
	large := `{"content":"` + strings.Repeat("x", snippet.MaxContentBytes) + `"}`
	for i := range fit + 1 {
		n.want(t, 201, nil, "PUT", fmt.Sprint(notesDocs, i), large)
	}
	first := n.changes(t, "")
	second := n.changes(t, "cursor="+first.Cursor)
	if len(first.Changes) != fit || !first.More || len(second.Changes) != 1 || second.Changes[0].ID != fmt.Sprint(fit) {
		t.Errorf("the pages have %d and %d changes", len(first.Changes), len(second.Changes))
	}
}

func TestAWaitingConsumerGetsOnlyWhatItsTokenAllows(t *testing.T) {
	n := startSecured(t)
	root, token := n.as(rootToken), n.token(t, `{"role":"read","owner":{"type":"agent","id":"a1"}}`)
	n.want(t, 403, nil, "GET", notesChanges+"owner_type=agent&owner_id=bob", "", n.as(token)...)
	n.want(t, 400, nil, "GET", notesChanges+"cursor="+n.changes(t, "", root...).Cursor, "", n.as(token)...)

	waiting := n.follow(t, token)
	if served, _ := n.server.gates[classFeed].Load(); served != 0 {
		t.Errorf("a waiting consumer holds %d permits", served)
	}
	n.want(t, 204, nil, "DELETE", notesDocs+"theirs", "", root...)
	n.want(t, 200, nil, "PATCH", notesDocs+"mine", `{"title":"new"}`, root...)
	if got := <-waiting; got.err != nil || len(got.Changes) != 1 || got.Changes[0].Document.Title != "new" {
		t.Errorf("after a change: %+v", got)
	}

	waiting = n.follow(t, token)
	id, _, _ := strings.Cut(token, ".")
	n.want(t, 204, nil, "DELETE", "/v1/tokens/"+id, "", root...)
	n.want(t, 200, nil, "PATCH", notesDocs+"mine", `{"title":"secret"}`, root...)
	if got := <-waiting; got.status != 401 {
		t.Errorf("after the token's revocation: %+v", got)
	}
}

func TestWaitingConsumersAreBoundedAndEndAtShutdown(t *testing.T) {
	n := startNode(t, func(o *settings) { o.MaxConsumers = 1 })
	n.want(t, 201, nil, "PUT", "/v1/collections/notes", "")
	waiting := n.follow(t, "")
	if p := n.want(t, 503, nil, "GET", notesChanges+"max_wait=25s", "").problem(t); p.Code != wire.CodeOverloaded {
		t.Errorf("one consumer too many: %+v", p)
	}
	ctx, cancel := contextFor(20 * time.Second)
	defer cancel()
	if err := n.server.Shutdown(ctx); err != nil {
		t.Error(err)
	}
	if got := <-waiting; got.status != 200 || got.Cursor == "" {
		t.Errorf("at shutdown: %+v", got)
	}
}

func TestMaxWaitOutlastsTheDefaultTimeout(t *testing.T) {
	for _, c := range []struct {
		chosen                         bool
		maxWait, wantWait, wantTimeout time.Duration
	}{
		{false, 0, 0, 10 * time.Second},
		{false, 30 * time.Second, 30 * time.Second, 40 * time.Second},
		{false, time.Hour, time.Minute, 70 * time.Second},
		{true, 30 * time.Second, 9 * time.Second, 10 * time.Second},
	} {
		x := &exchange{s: &service{opts: settings{MaxTimeout: time.Minute}}, timeout: 10 * time.Second}
		x.query.maxWait = c.maxWait
		if x.fitMaxWait(c.chosen); x.query.maxWait != c.wantWait || x.timeout != c.wantTimeout {
			t.Errorf("%+v: it waits %v of %v", c, x.query.maxWait, x.timeout)
		}
	}
}

func TestANodeWithoutALeaderSendsItsConsumersAway(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/notes", "")
	n.ready = contract.ErrNoLeader
	x := n.changes(t, "max_wait=50ms&consistency=local")
	n.want(t, 503, nil, "GET", notesChanges+"max_wait=1ms&cursor="+x.Cursor, "")
}
