package workload

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

var alice, bob = &wire.Owner{Type: "user", ID: "alice"}, &wire.Owner{Type: "user", ID: "bob"}

// written and deleted are changes of an owner's document "profile".
func written(owner *wire.Owner, revision uint64) wire.Change {
	d := &wire.Document{ID: "profile", Owner: owner, Revision: revision}
	return wire.Change{ID: d.ID, Owner: owner, Document: d}
}

func deleted(owner *wire.Owner) wire.Change {
	return wire.Change{ID: "profile", Owner: owner, Deleted: true}
}

func listingOf(changes []wire.Change) documentSet {
	listed := documentSet{}
	for _, c := range changes {
		listed[keyOf(c.Owner, c.ID)] = c.Document
	}
	return listed
}

func checkersOf(found Violations) string {
	var names []string
	for _, v := range found {
		names = append(names, v.Checker)
	}
	return fmt.Sprint(names)
}

func TestMirrorChecksEachChange(t *testing.T) {
	type feed = []wire.Change
	mislabelled := written(alice, 1)
	mislabelled.Owner = bob
	for name, c := range map[string]struct {
		owner *wire.Owner
		feed  feed
		want  string
	}{
		"a change is repeated":     {nil, feed{written(alice, 2), written(alice, 2)}, "[]"},
		"owners share an id":       {nil, feed{written(alice, 2), written(bob, 1), written(nil, 1)}, "[]"},
		"created again":            {nil, feed{written(alice, 2), deleted(alice), written(alice, 4)}, "[]"},
		"a revision goes back":     {nil, feed{written(alice, 2), written(alice, 1)}, "[feed_order]"},
		"back after its deletion":  {nil, feed{written(alice, 2), deleted(alice), written(alice, 2)}, "[feed_order]"},
		"another owner's document": {alice, feed{written(alice, 1), written(bob, 2)}, "[feed_owner]"},
		"another owner's deletion": {alice, feed{deleted(bob)}, "[feed_owner]"},
		"an ownerless document":    {alice, feed{written(nil, 1)}, "[feed_owner]"},
		"another key's document":   {nil, feed{mislabelled}, "[mirror]"},
	} {
		m := newMirror("m", c.owner)
		var found Violations
		for _, change := range c.feed {
			found = append(found, m.apply(change)...)
		}
		if checkersOf(found) != c.want {
			t.Errorf("%s: %v; want %s", name, found, c.want)
		}
	}
}

func TestMirrorIsComparedWithAListing(t *testing.T) {
	type feed = []wire.Change
	expiring := written(alice, 1)
	expiring.Document.ExpiresAt = &wire.Time{}
	for name, c := range map[string]struct {
		mirrored, listed, later feed
		audit, atTheEnd         string
	}{
		"equal":                    {feed{written(alice, 1)}, feed{written(alice, 1)}, nil, "[]", "[]"},
		"a missed creation":        {nil, feed{written(alice, 1)}, nil, "[mirror]", "[mirror]"},
		"a missed update":          {feed{written(alice, 1)}, feed{written(alice, 2)}, nil, "[mirror]", "[mirror]"},
		"a missed deletion":        {feed{written(alice, 1)}, nil, nil, "[mirror]", "[mirror]"},
		"another owner's deletion": {feed{written(alice, 1)}, nil, feed{deleted(bob)}, "[mirror]", "[mirror]"},
		"the deletion follows":     {feed{written(alice, 1)}, nil, feed{deleted(alice)}, "[]", "[mirror]"},
		"the expiry follows":       {feed{expiring}, nil, nil, "[]", "[mirror]"},
		"a newer update follows":   {nil, feed{written(alice, 2)}, feed{written(alice, 3)}, "[]", "[mirror]"},
		"an older update follows":  {nil, feed{written(alice, 2)}, feed{written(alice, 1)}, "[mirror]", "[mirror]"},
	} {
		m := newMirror("m", nil)
		for _, change := range c.mirrored {
			m.apply(change)
		}
		if found := m.audit(listingOf(c.listed), c.later); checkersOf(found) != c.audit {
			t.Errorf("%s: the audit finds %v; want %s", name, found, c.audit)
		}
		if found := m.compare(listingOf(c.listed)); checkersOf(found) != c.atTheEnd {
			t.Errorf("%s: the comparison finds %v; want %s", name, found, c.atTheEnd)
		}
	}
}
