package workload

import (
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// fullTenant returns a model in which alice has as many documents as the quota allows, and bob has none. Her document
// "d" expires if expires is set.
func fullTenant(t *testing.T, expires bool) tenantModel {
	t.Helper()
	m := tenantModel{}
	for _, id := range []string{"a", "d"} {
		m[keyOf(alice, id)] = tenantDocument{smallToken, smallToken, expires && id == "d"}
	}
	if _, most := m.usage(*alice); exceedsQuota(most) || most.Documents != tenantQuota.Documents {
		t.Fatalf("alice has %+v", most)
	}
	return m
}

// smallToken is the token of a document with one snippet.
var smallToken = func() string {
	token := "t"
	for restOf(token) != "" {
		token += "t"
	}
	return token
}()

func TestTenantModelChecksResponses(t *testing.T) {
	const put, remove = wire.OpPutDoc, wire.OpDeleteDoc
	const exceeded = wire.CodeQuotaExceeded
	for name, c := range map[string]struct {
		expires bool
		op      string
		key     documentKey
		code    wire.Code
		created bool
		want    string
	}{
		"an id of another owner is free":    {false, put, keyOf(bob, "a"), "", true, "[]"},
		"another owner's was replaced":      {false, put, keyOf(bob, "a"), "", false, "[tenants]"},
		"another owner's was deleted":       {false, remove, keyOf(bob, "a"), "", false, "[tenants]"},
		"a lost document is created":        {false, put, keyOf(alice, "a"), "", true, "[tenants]"},
		"a lost document is not found":      {false, remove, keyOf(alice, "a"), wire.CodeNotFound, false, "[tenants]"},
		"an expired document is not found":  {true, remove, keyOf(alice, "d"), wire.CodeNotFound, false, "[]"},
		"one too many is refused":           {false, put, keyOf(alice, "e"), exceeded, false, "[]"},
		"one too many is applied":           {false, put, keyOf(alice, "e"), "", true, "[quota]"},
		"an expiry may have made room":      {true, put, keyOf(alice, "e"), "", true, "[]"},
		"an expiry may not have made room":  {true, put, keyOf(alice, "e"), exceeded, false, "[]"},
		"a replacement is refused":          {false, put, keyOf(alice, "a"), exceeded, false, "[quota]"},
		"a deletion is refused":             {false, remove, keyOf(alice, "a"), exceeded, false, "[quota]"},
		"refused for another owner's usage": {false, put, keyOf(bob, "a"), exceeded, false, "[quota]"},
	} {
		changes := []tenantChange{{op: c.op, key: c.key, token: smallToken}}
		found := fullTenant(t, c.expires).checkResponse(changes, c.code, []bool{c.created}, false)
		if checkersOf(found) != c.want {
			t.Errorf("%s: %v; want %s", name, found, c.want)
		}
	}
}

func TestTenantModelChecksReads(t *testing.T) {
	m := fullTenant(t, false)
	in := documentOf(smallToken)
	d := &wire.Document{
		Collection: collTenants, ID: "a", Owner: alice, Title: in.Title, Metadata: in.Metadata,
		SnippetCount: 1, Snippets: []wire.Snippet{{Content: in.Snippets[0].Content}},
	}
	patched := m.after([]tenantChange{{op: wire.OpPatchDoc, key: keyOf(alice, "a"), token: "newer"}})
	usage, _ := m.usage(*alice)
	tooLarge, tooFew := usage, usage
	tooLarge.Bytes++
	tooFew.Documents--
	for name, c := range map[string]struct {
		found Violations
		want  string
	}{
		"what was acknowledged":    {m.checkDocument(keyOf(alice, "a"), d), "[]"},
		"another owner's document": {m.checkDocument(keyOf(bob, "a"), d), "[tenants]"},
		"a lost document":          {m.checkDocument(keyOf(alice, "a"), nil), "[tenants]"},
		"a lost patch":             {patched.checkDocument(keyOf(alice, "a"), d), "[tenants]"},
		"a deleted document":       {tenantModel{}.checkDocument(keyOf(alice, "a"), d), "[tenants]"},
		"the usage of a recount":   {m.checkUsage(usage), "[]"},
		"a byte too many":          {m.checkUsage(tooLarge), "[usage]"},
		"a document too few":       {m.checkUsage(tooFew), "[usage]"},
	} {
		if checkersOf(c.found) != c.want {
			t.Errorf("%s: %v; want %s", name, c.found, c.want)
		}
	}
}
