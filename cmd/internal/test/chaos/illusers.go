package chaos

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	userCount      = 4
	userPause      = 100 * time.Millisecond // between two turns of a user
	userCollection = "notes"
)

// users simulates application programs, each with its own Go client and default options. Any failed call fails the
// test.
type users struct {
	tb      testing.TB
	clients []*client.Client

	mu      sync.Mutex      // guards what follows
	written map[string]bool // the ids of the acknowledged documents, each of which has its id as its text
	highest uint64          // the highest acknowledged log index
	turns   int
	longest time.Duration
}

func defaultClient(tb testing.TB, endpoints []string) *client.Client {
	tb.Helper()
	c, err := client.New(endpoints, client.Options{})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(c.Close)
	return c
}

func newUsers(tb testing.TB, endpoints []string) *users {
	u := &users{tb: tb, written: map[string]bool{}}
	for range userCount {
		u.clients = append(u.clients, defaultClient(tb, endpoints))
	}
	return u
}

// run has all users call turn in a loop, concurrently, until ctx ends. A turn that is in progress then still finishes.
func (u *users) run(ctx context.Context) {
	var running sync.WaitGroup
	for user, c := range u.clients {
		running.Go(func() {
			for turn := 0; ctx.Err() == nil; turn++ {
				begun := time.Now()
				if err := u.turn(context.WithoutCancel(ctx), c, fmt.Sprintf("u%dt%d", user, turn)); err != nil {
					u.tb.Errorf("a turn of %s has failed after %v: %v",
						begun.Format(time.TimeOnly), time.Since(begun), err)
				}
				u.mu.Lock()
				u.turns++
				u.longest = max(u.longest, time.Since(begun))
				u.mu.Unlock()
				time.Sleep(userPause)
			}
		})
	}
	running.Wait()
}

// turn creates a document, reads it, and searches for it.
func (u *users) turn(ctx context.Context, c *client.Client, id string) error {
	document := wire.DocumentInput{Content: wire.Content{id}}
	// With IfAbsent, a write that is applied twice fails.
	_, meta, err := c.PutDocument(ctx, userCollection, id, document, client.IfAbsent())
	if err != nil {
		return fmt.Errorf("put %s: %w", id, err)
	}
	u.mu.Lock()
	u.written[id] = true
	u.highest = max(u.highest, meta.Index)
	u.mu.Unlock()
	if _, _, err := c.GetDocument(ctx, userCollection, id); err != nil {
		return fmt.Errorf("get %s: %w", id, err)
	}
	found, _, err := c.Search(ctx, userCollection, wire.SearchInput{Text: id})
	if err != nil {
		return fmt.Errorf("search for %s: %w", id, err)
	}
	if len(found.Hits) == 0 || found.Hits[0].ID != id {
		return fmt.Errorf("a search for %s finds %+v", id, found.Hits)
	}
	return nil
}

// acknowledged returns the highest log index of the users' writes so far.
func (u *users) acknowledged() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.highest
}

// takeFigures returns the number of turns since the last call, and the duration of the longest turn.
func (u *users) takeFigures() (turns int, longest time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	turns, longest = u.turns, u.longest
	u.turns, u.longest = 0, 0
	return turns, longest
}

// checkStored checks that a node has every acknowledged document. Call it after run has returned.
func (u *users) checkStored(c *client.Client, endpoint string) {
	missing := maps.Clone(u.written)
	query := client.ListQuery{WithSnippets: true}
	for more := true; more; more = query.Cursor != "" {
		page, _, err := c.ListDocuments(u.tb.Context(), userCollection, query,
			client.OnEndpoint(endpoint), client.WithConsistency(client.AtIndex(u.highest)))
		if err != nil {
			u.tb.Fatal(err)
		}
		for _, d := range page.Items {
			if len(d.Snippets) == 1 && d.Snippets[0].Content == d.ID {
				delete(missing, d.ID)
			}
		}
		query.Cursor = page.NextCursor
	}
	if len(missing) > 0 {
		u.tb.Errorf("%s lacks %d of %d acknowledged documents", endpoint, len(missing), len(u.written))
	}
}
