package workload

import (
	"fmt"
	"maps"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// tenantQuota is so small that both limits are often reached.
var tenantQuota = wire.Quota{Documents: 2, Bytes: 4000}

// tenantDocument is a document of the collection tenants, reduced to its tokens.
type tenantDocument struct {
	token, title string
	// expires means that the document may be gone already, and is gone at the end.
	expires bool
}

func (d tenantDocument) input() wire.DocumentInput {
	in := documentOf(d.token)
	patched := documentOf(d.title) // a patch replaces the title and the metadata
	in.Title = patched.Title
	in.Metadata = patched.Metadata
	return in
}

// size is what the document counts towards the quota of bytes.
func (d tenantDocument) size(id string) uint64 {
	in := d.input()
	size := len(id) + len(in.Title) + len(in.Metadata)
	for _, s := range in.Snippets {
		size += len(s.Content)
	}
	return uint64(size)
}

// tenantChange is one operation of a write.
type tenantChange struct {
	op      string // put_doc, patch_doc, delete_doc or delete_owner
	key     documentKey
	token   string
	expires bool
}

func (c tenantChange) String() string { return fmt.Sprintf("%s %v (%s)", c.op, c.key, c.token) }

// tenantModel has what was acknowledged to one writer. No other client writes its owners' documents, and the writer
// repeats each write until it knows the outcome. So the model is exact, except that documents expire.
type tenantModel map[documentKey]tenantDocument

// mayHave and mayLack report what a node may say about a document.
func (m tenantModel) mayHave(key documentKey) bool {
	_, ok := m[key]
	return ok
}

func (m tenantModel) mayLack(key documentKey) bool { return !m.mayHave(key) || m[key].expires }

// after returns the model after a write.
func (m tenantModel) after(changes []tenantChange) tenantModel {
	next := maps.Clone(m)
	for _, c := range changes {
		switch c.op {
		case wire.OpPutDoc:
			next[c.key] = tenantDocument{c.token, c.token, c.expires}
		case wire.OpPatchDoc:
			if d, ok := next[c.key]; ok {
				d.title = c.token
				next[c.key] = d
			}
		case wire.OpDeleteDoc:
			delete(next, c.key)
		case wire.OpDeleteOwner:
			// A document that has expired stays, and counts, until the leader deletes it.
			maps.DeleteFunc(next, func(k documentKey, d tenantDocument) bool {
				return k.owner == c.key.owner && !d.expires
			})
		}
	}
	return next
}

// usage returns the bounds of an owner's usage: without the documents that expire, and with them.
func (m tenantModel) usage(owner wire.Owner) (least, most wire.Usage) {
	least.Owner = owner
	most.Owner = owner
	for key, d := range m {
		if key.owner != owner {
			continue
		}
		most.Documents++
		most.Bytes += d.size(key.id)
		if !d.expires {
			least.Documents++
			least.Bytes += d.size(key.id)
		}
	}
	return least, most
}

// exceedsQuota reports whether a usage is above the quota, which doesn't limit ownerless documents.
func exceedsQuota(u wire.Usage) bool {
	if u.Owner == (wire.Owner{}) {
		return false
	}
	return u.Documents > tenantQuota.Documents || u.Bytes > tenantQuota.Bytes
}

// checkResponse checks the response to a write whose operations have different owners. code is "" if the write was
// applied; then created says which operations have created their documents. While slots are moving, each shard applies
// the quota to its own share of an owner, so the owner may exceed it.
func (m tenantModel) checkResponse(
	changes []tenantChange, code wire.Code, created []bool, moving bool,
) (found Violations) {
	next := m.after(changes)
	var mayBeMissing, mayExceed bool
	for i, c := range changes {
		needsDocument := c.op == wire.OpPatchDoc || c.op == wire.OpDeleteDoc
		if needsDocument && m.mayLack(c.key) {
			mayBeMissing = true
		}
		least, most := next.usage(c.key.owner)
		mayGrow := c.op == wire.OpPutDoc || c.op == wire.OpPatchDoc
		if mayGrow && exceedsQuota(most) {
			mayExceed = true
		}
		if code != "" || c.op == wire.OpDeleteOwner {
			continue
		}
		switch {
		case created[i] && !m.mayLack(c.key):
			found.Add("tenants", c.key.String(), "%v created the document, but %s was acknowledged", c, m[c.key].token)
		case !created[i] && !m.mayHave(c.key):
			found.Add("tenants", c.key.String(), "%v found a document that this owner doesn't have", c)
		case c.op == wire.OpPutDoc && !moving && m.growsBeyondQuota(c, least):
			found.Add("quota", c.key.String(), "%v was applied, and leaves the owner with %+v", c, least)
		}
	}
	switch {
	case code == wire.CodeNotFound && !mayBeMissing:
		found.Add("tenants", "", "%v got %s, but these documents were acknowledged", changes, code)
	case code == wire.CodeQuotaExceeded && !mayExceed:
		found.Add("quota", "", "%v got %s, but stays within the quota", changes, code)
	}
	return found
}

// growsBeyondQuota reports whether a put that leaves its owner with a usage has increased an exceeded resource.
func (m tenantModel) growsBeyondQuota(put tenantChange, usage wire.Usage) bool {
	if m.mayHave(put.key) {
		// The put may have replaced a document. That adds no document, and adds bytes only if the new one is larger.
		usage.Documents = 0
		written := tenantDocument{token: put.token, title: put.token}
		if written.size("") <= m[put.key].size("") {
			return false
		}
	}
	return exceedsQuota(usage)
}

// checkDocument compares a linearizable read with the model. got is nil if the document wasn't found.
func (m tenantModel) checkDocument(key documentKey, got *wire.Document) (found Violations) {
	want := m[key]
	if got == nil {
		if !m.mayLack(key) {
			found.Add("tenants", key.String(), "it is missing, but %s was acknowledged", want.token)
		}
		return found
	}
	seen := see(got, collTenants, key.id)
	switch {
	case keyOf(got.Owner, got.ID) != key:
		found.Add("tenants", key.String(), "a read returned %v", keyOf(got.Owner, got.ID))
	case seen.Damage != "":
		found.Add("tenants", key.String(), "%s", seen.Damage)
	case seen.Content != want.token || seen.Title != want.title || (got.ExpiresAt != nil) != want.expires:
		found.Add("tenants", key.String(), "it has the text %s, the title %s and the expiry %v; acknowledged was %+v",
			seen.Content, seen.Title, got.ExpiresAt, want)
	}
	return found
}

// checkUsage compares an owner's usage, from a linearizable read, with the model.
func (m tenantModel) checkUsage(got wire.Usage) (found Violations) {
	least, most := m.usage(got.Owner)
	tooLow := got.Documents < least.Documents || got.Bytes < least.Bytes
	tooHigh := got.Documents > most.Documents || got.Bytes > most.Bytes
	if tooLow || tooHigh {
		found.Add("usage", got.Owner.ID, "the usage is %+v; a recount gives from %+v to %+v", got, least, most)
	}
	return found
}
