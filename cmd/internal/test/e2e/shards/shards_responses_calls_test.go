package shards

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// This file makes the random writes of TestTwoShardsRespondLikeOne.

var comparedOwners = []wire.Owner{{Type: "user", ID: "ana"}, {Type: "user", ID: "ben"}, {Type: "user", ID: "cem"}}

type object = map[string]any

// writeCall is a call of a client, which may take several requests.
type writeCall struct {
	shardRequest
	// as is the owner whose token the call has; zero: the administrator's.
	as wire.Owner
	// counted is the field of the response that counts the changed documents, if the call goes on while "more" is true.
	counted string
	keyed   bool
	// fault is a failpoint rule for the first attempt of each request, or "".
	fault string
	// quotaRoom, unless it is 0, is how many bytes the fullest owner's quota has left during the call.
	quotaRoom int
}

func (c *writeCall) isQdrant() bool { return strings.HasPrefix(c.path, "/collections/") }

func (c *writeCall) String() string {
	body, isBytes := c.body.([]byte)
	if !isBytes {
		body, _ = json.Marshal(c.body)
	}
	return fmt.Sprintf("%s %s as %q, keyed %t, fault %q, room in the quota %d: %.600s",
		c.method, c.path, c.as.ID, c.keyed, c.fault, c.quotaRoom, body)
}

// episode makes the calls for one collection. They don't depend on any response.
type episode struct {
	*rand.Rand
	collection string
	perOwner   bool
	points     bool
}

func newEpisode(random *rand.Rand, number int) *episode {
	return &episode{
		Rand:       random,
		collection: fmt.Sprint("episode", number),
		perOwner:   number%2 == 1,
		points:     number%5 >= 3 && number%10 != 8,
	}
}

func (e *episode) path() string { return "/v1/collections/" + e.collection }

func (e *episode) settings() object {
	settings := object{"embedder": "", "dimension": 2, "ids": wire.IDsGlobal}
	if e.perOwner {
		settings["ids"] = wire.IDsPerOwner
	}
	if e.points {
		settings["point_vector"] = ""
	}
	return settings
}

// calls returns about 40 calls.
func (e *episode) calls() []*writeCall {
	var calls []*writeCall
	for len(calls) < 40 {
		if e.points {
			calls = append(calls, e.qdrantCall())
			continue
		}
		switch kind := e.IntN(12); {
		case kind < 2 || len(calls) == 0:
			calls = append(calls, e.load())
		case kind < 4:
			calls = append(calls, e.upload())
		case kind < 5:
			calls = append(calls, e.history()...)
		case kind < 6:
			calls = append(calls, e.put())
		case kind < 9:
			calls = append(calls, e.update())
		default:
			calls = append(calls, e.deletion())
		}
	}
	return calls
}

func (e *episode) oneIn(n int) bool { return e.IntN(n) == 0 }

func choose[T any](e *episode, choices ...T) T { return choices[e.IntN(len(choices))] }

// owner mostly returns the same owner, so that this one has many documents.
func (e *episode) owner() wire.Owner { return comparedOwners[choose(e, 0, 0, 0, 1, 2)] }

// id returns an id for one of an owner's documents. With global ids, it is one that no other owner uses.
func (e *episode) id(owner wire.Owner, prefix string, number int) string {
	if e.perOwner {
		return fmt.Sprint(prefix, number)
	}
	return fmt.Sprint(prefix, number, "-", owner.ID)
}

func (e *episode) text() string {
	return fmt.Sprintf("text number%d of word%d", e.IntN(1000), e.IntN(5))
}

func (e *episode) texts(n int) (texts []string) {
	for range n {
		texts = append(texts, e.text())
	}
	return texts
}

func (e *episode) metadata() object { return object{"kind": choose(e, "a", "a", "b"), "n": e.IntN(10)} }

func (e *episode) patch() object {
	return choose(e, object{"kind": "b"}, object{"note": nil}, object{"note": e.text()}, object{"readers": e.texts(2)})
}

func ownerQuery(owner wire.Owner) url.Values {
	return url.Values{wire.ParamOwnerType: {owner.Type}, wire.ParamOwnerID: {owner.ID}}
}

func jsonLines(rows []object) []byte {
	var lines bytes.Buffer
	for _, row := range rows {
		_ = json.NewEncoder(&lines).Encode(row)
	}
	return lines.Bytes()
}

// call completes a request with a token, a key and a fault. A request for one owner may have that owner's token.
func (e *episode) call(method, path string, body any, owner wire.Owner) *writeCall {
	c := &writeCall{shardRequest: shardRequest{method, path, body}, keyed: !e.oneIn(4)}
	if e.oneIn(2) {
		c.as = owner
	}
	if e.oneIn(3) {
		point := choose(e, failpoint.RequestCommandBefore, failpoint.RequestCommandAfter)
		c.fault = fmt.Sprintf("%s=error@%d", point, choose(e, 1, 2, 2, 3, 3, 4, 5, 7))
	}
	return c
}

// nearQuota sometimes gives a call a quota that is nearly full. The call must be one that can be repeated.
func (e *episode) nearQuota(c *writeCall) *writeCall {
	if e.oneIn(3) {
		c.quotaRoom = choose(e, 1, 100, 300)
	}
	return c
}

// load stores many documents. An import writes each by itself, so no threshold concerns it.
func (e *episode) load() *writeCall {
	var rows []object
	for _, number := range e.Perm(30)[:20] {
		owner := e.owner()
		rows = append(rows, object{
			"id": e.id(owner, "d", number), "owner": owner, "content": e.texts(choose(e, 1, 1, 4)), "metadata": e.metadata(),
		})
	}
	return &writeCall{shardRequest: shardRequest{http.MethodPost, e.path() + "/import", jsonLines(rows)}}
}

// put stores a document that is large enough to be staged.
func (e *episode) put() *writeCall {
	owner := e.owner()
	doc := object{"owner": owner, "content": e.texts(9), "metadata": e.metadata()}
	c := e.call(http.MethodPut, e.path()+"/docs/"+e.id(owner, "d", e.IntN(30)), doc, owner)
	c.keyed = true
	return c
}

func (e *episode) upload() *writeCall {
	owner := e.owner()
	var rows []object
	for _, number := range e.Perm(20)[:choose(e, 1, 3, 12, 16)] {
		rows = append(rows, object{"id": e.id(owner, "row", number), "content": e.texts(1), "metadata": e.metadata()})
	}
	query := ownerQuery(owner)
	query.Set(wire.ParamName, e.id(owner, "file", 0)+".jsonl")
	query.Set(wire.ParamSync, "true")
	return e.nearQuota(e.call(http.MethodPost, e.path()+"/files?"+query.Encode(), jsonLines(rows), owner))
}

// selection returns the query of a change by filter, and the owner that it names, if any.
func (e *episode) selection() (query url.Values, owner wire.Owner) {
	query = url.Values{}
	if e.oneIn(2) {
		owner = e.owner()
		query = ownerQuery(owner)
	}
	filter := choose(e, `{"kind":"a"}`, `{"n":{"$gte":3}}`, `{"n":{"$lt":3}}`, `{"note":{"$exists":false}}`)
	query.Set(wire.ParamFilter, filter)
	return query, owner
}

func (e *episode) update() *writeCall {
	query, owner := e.selection()
	body := object{"metadata": e.patch()}
	c := e.call(http.MethodPatch, e.path()+"/docs?"+query.Encode(), body, owner)
	c.counted = "updated"
	if e.oneIn(2) {
		// Every document grows by about 25 bytes, so the quota has room for the first steps, and not for all.
		body["metadata"] = object{fmt.Sprint("reader", e.IntN(1000)): "everybody"}
		c.quotaRoom = choose(e, 80, 130, 200)
	}
	return c
}

// deletion deletes by owner, by ids or by filter.
func (e *episode) deletion() *writeCall {
	owner := e.owner()
	query := ownerQuery(owner)
	switch e.IntN(4) {
	case 0:
	case 1:
		query, owner = e.selection()
	default:
		ofAnyOwner := !e.perOwner && e.oneIn(2)
		for _, number := range e.Perm(30)[:24] {
			if ofAnyOwner {
				owner = e.owner()
			}
			query.Add(wire.ParamID, e.id(owner, "d", number))
		}
		if ofAnyOwner {
			owner = wire.Owner{}
			query = url.Values{wire.ParamID: query[wire.ParamID]}
		}
	}
	c := e.call(http.MethodDelete, e.path()+"/docs?"+query.Encode(), nil, owner)
	c.counted = "deleted"
	return c
}

// history remembers versions of a fact, each of which replaces the one before, and may forget some of them.
func (e *episode) history() (calls []*writeCall) {
	owner := e.owner()
	prefix := fmt.Sprintf("fact%d.", e.Uint32())
	// The first version replaces an ordinary document, which forget lists as current again.
	replaced := e.id(owner, prefix, 100)
	put := e.call(http.MethodPut, e.path()+"/docs/"+replaced, object{"owner": owner, "content": "x"}, owner)
	put.keyed = true
	calls = append(calls, put)
	var ids []string
	for version := range 3 + e.IntN(4) {
		id := e.id(owner, prefix, version)
		fact := object{"text": prefix + e.text(), "id": id, "owner": owner, "replaces": []string{replaced}}
		if version > 1 && e.oneIn(2) { // a shorter lifetime changes all former versions
			fact["days"] = 50 - 5*version
		}
		c := e.call(http.MethodPost, e.path()+"/remember", fact, owner)
		c.keyed = true
		calls = append(calls, c)
		replaced = id
		ids = append(ids, id)
	}
	if e.oneIn(4) {
		return calls
	}
	ids = choose(e, ids[len(ids)-1:], ids[1:3], ids)
	return append(calls, e.call(http.MethodPost, e.path()+"/forget", object{"ids": ids, "owner": owner}, owner))
}

func (e *episode) qdrantCall() *writeCall {
	numbers := e.Perm(30)[:choose(e, 2, 10, 20)]
	body := choose(e,
		object{"points": numbers},
		object{"filter": object{"must": object{"key": "kind", "match": object{"value": "a"}}}},
		object{"filter": object{"must": object{"key": "n", "range": object{"gte": e.IntN(8)}}}})
	method := http.MethodPost
	route := "/points/payload"
	switch e.IntN(8) {
	case 0:
		route = "/points/delete"
	case 1:
		route = "/points/payload/delete"
		body["keys"] = []string{"note", "n"}
	case 2:
		method = http.MethodPut
		body["payload"] = e.metadata()
	case 3, 4:
		body["payload"] = e.patch()
	default:
		var points []object
		for _, number := range numbers {
			points = append(points, object{"id": number, "vector": []int{1, e.IntN(9)}, "payload": e.metadata()})
		}
		method = http.MethodPut
		route = "/points"
		body = object{"points": points}
	}
	c := e.call(method, "/collections/"+e.collection+route, body, wire.Owner{})
	c.keyed = false // Qdrant's clients send no keys
	if !e.perOwner {
		return c
	}
	c.as = e.owner() // only a token gives a point an owner
	return e.nearQuota(c)
}
