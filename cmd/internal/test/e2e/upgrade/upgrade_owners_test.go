package upgrade

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file checks ids per owner, quotas, the change feed and purges on data that an earlier release has written.

const (
	oldCollection = "/v1/collections/old" // written by the old release
	oldOwners     = 6
	oldPerOwner   = 5 // documents

	perOwnerCollection = "/v1/collections/per-owner"
)

func oldOwner(i int) *wire.Owner { return &wire.Owner{Type: "agent", ID: fmt.Sprint("a", i)} }

// writeOldCollection writes documents of several owners and of none, with requests that every release knows.
func writeOldCollection(n *proctest.Node) {
	var operations []wire.Operation
	for i := range (oldOwners + 1) * oldPerOwner {
		doc := &wire.DocumentInput{Snippets: []wire.SnippetInput{{Content: fmt.Sprint("text ", i)}, {Content: "more"}}}
		if owner := i / oldPerOwner; owner < oldOwners {
			doc.Owner = oldOwner(owner)
		}
		operations = append(operations, wire.Operation{Op: wire.OpPutDoc, ID: fmt.Sprint("d", i), Doc: doc})
	}
	n.Must(http.StatusOK, http.MethodPost, oldCollection+"/batch", wire.BatchInput{Operations: operations}, nil)
	n.Must(http.StatusCreated, http.MethodPut, oldCollection+"/docs/gone", map[string]any{"content": "x"}, nil)
	n.Must(http.StatusNoContent, http.MethodDelete, oldCollection+"/docs/gone", nil, nil)
}

// purgeThrough has a node coordinate a purge, and returns its end.
func purgeThrough(t *testing.T, n *proctest.Node) (purge wire.Purge) {
	t.Helper()
	n.Must(http.StatusAccepted, http.MethodPost, "/v1/cluster/purge", wire.PurgeInput{}, nil)
	proctest.Eventually(t, "the purge ends", func() error {
		if n.Must(http.StatusOK, http.MethodGet, "/v1/cluster/purge", nil, &purge); purge.Status == wire.PurgeRunning {
			return fmt.Errorf("its nodes are %+v", purge.Nodes)
		}
		return nil
	})
	return purge
}

func listWithSnippets(n *proctest.Node, collection string) []wire.Document {
	return ListAll(n, collection, url.Values{"consistency": {"linearizable"}, "with_snippets": {"true"}}, struct{}{})
}

// feedMirror is a copy of a collection that is kept from its change feed.
type feedMirror struct {
	collection, cursor string
	documents          map[string]wire.Document // by id
}

// catchUp reads the feed to its end at a node, and checks that the mirror then equals the collection.
func (m *feedMirror) catchUp(t *testing.T, n *proctest.Node) {
	t.Helper()
	for more := true; more; {
		query := url.Values{"consistency": {"linearizable"}, "limit": {"10"}}
		if m.cursor == "" {
			m.documents = map[string]wire.Document{}
		} else {
			query.Set("cursor", m.cursor)
		}
		var page wire.ChangeList
		n.Must(http.StatusOK, http.MethodGet, m.collection+"/changes?"+query.Encode(), nil, &page)
		for _, c := range page.Changes {
			if delete(m.documents, c.ID); !c.Deleted {
				m.documents[c.ID] = *c.Document
			}
		}
		m.cursor, more = page.Cursor, page.More
	}
	listed := listWithSnippets(n, m.collection)
	if len(listed) == 0 || len(listed) != len(m.documents) {
		t.Errorf("at %s, %s has %d documents and its feed %d", n.ID, m.collection, len(listed), len(m.documents))
	}
	for _, d := range listed {
		if got := m.documents[d.ID]; !reflect.DeepEqual(got, d) {
			t.Fatalf("at %s, the feed of %s has %+v; want %+v", n.ID, m.collection, got, d)
		}
	}
}

// wantUsageOfARecount compares the usage of the old collection with its documents.
func wantUsageOfARecount(t *testing.T, n *proctest.Node) {
	t.Helper()
	want := map[wire.Owner]wire.Usage{}
	for _, d := range listWithSnippets(n, oldCollection) {
		if d.Owner == nil {
			continue
		}
		u := want[*d.Owner]
		u.Owner = *d.Owner
		u.Documents++
		u.Bytes += uint64(len(d.ID) + len(d.Title))
		for _, s := range d.Snippets {
			u.Bytes += uint64(len(s.Content))
		}
		want[*d.Owner] = u
	}
	var usage wire.UsageList
	n.Must(http.StatusOK, http.MethodGet, oldCollection+"/usage?consistency=linearizable", nil, &usage)
	got := map[wire.Owner]wire.Usage{}
	for _, u := range usage.Items {
		got[u.Owner] = u
	}
	if !maps.Equal(got, want) {
		t.Errorf("the usage at %s is %v; a recount gives %v", n.ID, got, want)
	}
}

// wantOwnerFeaturesWork checks the features once all nodes are upgraded, above all on what the old release has written.
func wantOwnerFeaturesWork(t *testing.T, nodes ...*proctest.Node) {
	t.Helper()
	for _, n := range nodes {
		for _, route := range []string{"/changes", "/usage"} {
			proctest.Eventually(t, n.ID+" serves "+route, func() error {
				response, err := n.Do(t.Context(), http.MethodGet, oldCollection+route, nil)
				if err == nil && response.Status != http.StatusOK {
					err = fmt.Errorf("%d %s", response.Status, response.Body)
				}
				return err
			})
		}
	}
	first, last := nodes[0], nodes[len(nodes)-1]
	mirror := feedMirror{collection: oldCollection}
	mirror.catchUp(t, first)

	// The quota counts the old documents, and the feed reports their changes and deletions.
	quota := wire.CollectionInput{Quota: &wire.Quota{Documents: oldPerOwner}}
	first.Must(http.StatusOK, http.MethodPut, oldCollection, quota, nil)
	for i := range oldOwners {
		path, doc := fmt.Sprint(oldCollection, "/docs/new", i), map[string]any{"content": "x", "owner": oldOwner(i)}
		refusal := last.Must(http.StatusForbidden, http.MethodPut, path, doc, nil).Problem()
		if refusal.Quota == nil || refusal.Quota.Used != oldPerOwner {
			t.Errorf("a write beyond the quota: %+v", refusal)
		}
		last.Must(http.StatusNoContent, http.MethodDelete, fmt.Sprint(oldCollection, "/docs/d", i*oldPerOwner), nil, nil)
		last.Must(http.StatusOK, http.MethodPatch, fmt.Sprint(oldCollection, "/docs/d", i*oldPerOwner+1),
			map[string]any{"title": "changed"}, nil)
		if i%2 == 0 {
			last.Must(http.StatusCreated, http.MethodPut, path, doc, nil)
		}
	}
	mirror.catchUp(t, last)

	for _, n := range nodes {
		wantUsageOfARecount(t, n)
	}

	last.Must(http.StatusCreated, http.MethodPut, perOwnerCollection, []byte(`{"ids":"per_owner"}`), nil)
	for i := range oldOwners {
		doc := map[string]any{"content": "x", "owner": oldOwner(i)}
		nodes[i%len(nodes)].Must(http.StatusCreated, http.MethodPut, perOwnerCollection+"/docs/profile", doc, nil)
	}
	if got := listWithSnippets(first, perOwnerCollection); len(got) != oldOwners {
		t.Errorf("%d owners have a profile; want %d", len(got), oldOwners)
	}

	// The consumer has caught up, so it doesn't need the tombstones that a purge removes.
	if purge := purgeThrough(t, first); purge.Status != wire.PurgeOK {
		t.Errorf("a purge after the upgrade: %+v", purge)
	}
	mirror.catchUp(t, first)
}
