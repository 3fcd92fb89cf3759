package documents

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const filtered = "/v1/collections/filtered"

// waitForFilterIndexes makes every node build its filter index of the collection.
func waitForFilterIndexes(t *testing.T, nodes []*proctest.Node) {
	t.Helper()
	proctest.Eventually(t, "every node counts with its filter index", func() error {
		misses := func() (sum float64) {
			for _, n := range nodes {
				sum += n.Metric("snipdb_storage_filter_misses_total")
			}
			return sum
		}
		before := misses()
		nodes[0].Must(http.StatusOK, http.MethodGet, filtered+"/count?metadata.a=1", nil, nil)
		if misses() > before {
			return errors.New("a node has read documents")
		}
		return nil
	})
}

// putEqualValues stores documents whose field v has two values, each in two spellings, and returns their count.
func putEqualValues(n *proctest.Node) (count string) {
	spellings := []string{`1`, `1.0`, `"2026-01-01T12:00:00Z"`, `"2026-01-01T13:00:00+01:00"`, `[1,1.0]`}
	for i := range 8 * len(spellings) {
		n.Must(http.StatusCreated, http.MethodPut, fmt.Sprint(filtered, "/docs/d", i),
			[]byte(`{"metadata":{"v":`+spellings[i%len(spellings)]+`}}`), nil)
	}
	return `{"documents":40,"groups":[{"value":1,"documents":24},` +
		`{"value":"2026-01-01T12:00:00Z","documents":16}],"exact":true}`
}

func wantCountByV(t *testing.T, n *proctest.Node, count string) {
	t.Helper()
	var got, want wire.CountResult
	body := n.Must(http.StatusOK, http.MethodGet, filtered+"/count?group_by=v", nil, &got).Body
	if err := json.Unmarshal([]byte(count), &want); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("at %s: %s, want %s (%v)", n.ID, body, count, err)
	}
}

func TestCountsGroupEqualValuesOnOneShardAndTwo(t *testing.T) {
	onOneShardAndTwo(t, func(t *testing.T, nodes []*proctest.Node) {
		want := putEqualValues(nodes[0])
		wantCountByV(t, nodes[0], want) // possibly by reading documents
		waitForFilterIndexes(t, nodes)
		for _, n := range nodes {
			wantCountByV(t, n, want)
		}
	})
}

func TestFiltersAcrossShardsOfTwoReleases(t *testing.T) {
	BuildPrograms(t)
	released := proctest.Released(t)
	t.Parallel()
	c := StartRelease(t, released)
	nodes := []*proctest.Node{c.Nodes[0], c.AddShard("b", 1)[0]}
	want := putEqualValues(nodes[1])
	waitForFilterIndexes(t, nodes)
	for _, n := range nodes {
		wantCountByV(t, n, want)
		if got := ListAll(n, filtered, nil, map[string]any{"ids": []string{"d1", "d2", "d3", "d4"}}); len(got) != 4 {
			t.Errorf("%d documents by id at %s, want 4", len(got), n.ID)
		}
	}
}

// Every operation that selects documents by a filter must give the same result as a scan of the test's in-memory copy
// of the documents. Set FILTER_SEED for different random data and filters.
func TestFiltersEqualAScanOnOneShardAndTwo(t *testing.T) {
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("FILTER_SEED"), "1"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	onOneShardAndTwo(t, func(t *testing.T, nodes []*proctest.Node) {
		t.Logf("FILTER_SEED=%d", seed)
		m := &filterModel{
			Rand: rand.New(rand.NewPCG(seed, uint64(len(nodes)))), t: t, nodes: nodes, docs: map[string]*modelDocument{},
		}
		m.angles = m.Perm(5000)
		for range modelIDs {
			m.put(m.id())
		}
		for round := range 6 {
			if round%3 == 2 {
				n := m.node()
				n.Kill()
				n.Start()
				n.WaitReady()
				m.checkReads(5) // before the index is back
			}
			waitForFilterIndexes(t, nodes)
			m.change()
			m.checkReads(40)
		}
		if m.partial < m.checked/4 {
			t.Errorf("only %d of %d selections chose some documents but not all", m.partial, m.checked)
		}
	})
}

const modelIDs, modelOwners = 200, 5

// filterModel has the documents that the cluster should have. It evaluates filters document by document, without an
// index.
type filterModel struct {
	*rand.Rand
	t     *testing.T
	nodes []*proctest.Node
	docs  map[string]*modelDocument
	// angles are the unused directions of vectors. No two documents are equally near to a query.
	angles           []int
	checked, partial int
}

type modelDocument struct {
	id               string
	owner            *wire.Owner
	metadata         []byte
	created, updated time.Time
	angle            int
	word             string
}

func oneOf[T any](m *filterModel, all ...T) T { return all[m.IntN(len(all))] }

func (m *filterModel) node() *proctest.Node { return oneOf(m, m.nodes...) }

func (m *filterModel) id() string { return fmt.Sprint("d", m.IntN(modelIDs)) }

func (m *filterModel) field() string {
	return oneOf(m, "a", "a", "b", "b", "o", "o.a", "o.b", "absent")
}

func (m *filterModel) owner() wire.Owner {
	return wire.Owner{Type: "agent", ID: fmt.Sprint(m.IntN(modelOwners))}
}

func (m *filterModel) some(most int, item func() string) string {
	items := make([]string, 1+m.IntN(most))
	for i := range items {
		items[i] = item()
	}
	return strings.Join(items, ",")
}

func (m *filterModel) number() string {
	return oneOf(m, "0", "1", "1.0", "2", "2.5", "-3", "1e1", "10", "9007199254740992", "9007199254740993")
}

func (m *filterModel) text() string {
	long := strings.Repeat("long ", 60) // more than the index holds of a text
	return `"` + oneOf(m, "", "en", "de", "End", "1", "ä", long+"en", long+"de",
		"2026-01-01T12:00:00Z", "2026-01-01T13:00:00+01:00", "2026-01-01T12:00:00.5Z", "2025-06-01T00:00:00Z") + `"`
}

func (m *filterModel) scalar() string {
	return oneOf(m, m.number(), m.number(), m.text(), m.text(), oneOf(m, "true", "false", "null"))
}

func (m *filterModel) value() string {
	return oneOf(m, m.scalar(), m.scalar(), m.scalar(), "["+m.some(3, m.scalar)+"]", oneOf(m, "[]", "[[1]]", "[1]"))
}

// object returns an object with some of the fields a and b, and with a nested field o if depth allows.
func (m *filterModel) object(depth int) string {
	var members []string
	for _, name := range []string{"a", "b"} {
		if m.IntN(5) > 0 {
			members = append(members, fmt.Sprintf("%q:%s", name, m.value()))
		}
	}
	if depth > 0 && m.IntN(3) > 0 {
		inner := func() string { return m.object(depth - 1) }
		members = append(members, `"o":`+oneOf(m, inner(), "["+m.some(2, inner)+"]"))
	}
	return "{" + strings.Join(members, ",") + "}"
}

func (m *filterModel) condition() string {
	ordered := oneOf(m, m.number, m.text)
	switch op := oneOf(m, "$eq", "$ne", "$gt", "$gte", "$lt", "$lte", "$between", "$in", "$nin", "$exists", "$contains",
		"$like", "$ilike", "$not"); op {
	case "$eq", "$ne":
		return fmt.Sprintf("{%q:%s}", op, m.value())
	case "$between":
		return fmt.Sprintf("{%q:[%s,%s]}", op, ordered(), ordered())
	case "$in", "$nin":
		return fmt.Sprintf("{%q:[%s]}", op, m.some(4, m.scalar))
	case "$exists":
		return fmt.Sprintf("{%q:%t}", op, m.IntN(2) == 0)
	case "$like", "$ilike":
		return fmt.Sprintf("{%q:%q}", op, oneOf(m, "e%", "%en", "_e", "long%", "%N%", "2026%", "%"))
	case "$not":
		return fmt.Sprintf("{%q:%s}", op, m.condition())
	default:
		return fmt.Sprintf("{%q:%s}", op, ordered())
	}
}

func (m *filterModel) filter(depth int) string {
	inner := func() string { return m.filter(depth - 1) }
	switch n := m.IntN(7); {
	case depth == 0 || n > 2:
		return fmt.Sprintf("{%q:%s}", m.field(), oneOf(m, m.condition(), m.condition(), m.condition(), m.scalar()))
	case n == 2:
		return `{"$not":` + inner() + "}"
	}
	return fmt.Sprintf("{%q:[%s]}", oneOf(m, "$and", "$or"), m.some(3, inner))
}

// selection has the conditions of one request. Its JSON is a part of a search.
type selection struct {
	Filter        json.RawMessage `json:"filter,omitempty"`
	IDs           []string        `json:"ids,omitempty"`
	Owners        []wire.Owner    `json:"owners,omitempty"`
	CreatedSince  time.Time       `json:"created_since,omitzero"`
	CreatedBefore time.Time       `json:"created_before,omitzero"`
	UpdatedSince  time.Time       `json:"updated_since,omitzero"`
	UpdatedBefore time.Time       `json:"updated_before,omitzero"`
}

func (s selection) String() string {
	text, _ := json.Marshal(s)
	return string(text)
}

// query returns the parameters of a listing besides its filter.
func (s selection) query() url.Values {
	q := url.Values{}
	for _, o := range s.Owners {
		q.Set(wire.ParamOwnerType, o.Type)
		q.Set(wire.ParamOwnerID, o.ID)
	}
	for name, at := range map[string]time.Time{"updated_since": s.UpdatedSince, "updated_before": s.UpdatedBefore} {
		if !at.IsZero() {
			q.Set(name, at.Format(time.RFC3339Nano))
		}
	}
	return q
}

// selection returns random conditions that a listing takes, or with forSearch those that a search takes.
func (m *filterModel) selection(forSearch bool) (s selection) {
	sometimes := func() bool { return m.IntN(5) == 0 }
	bound := func(created bool) time.Time { // the time of a document, to test both sides of the bound
		d := m.docs[m.id()]
		switch {
		case !sometimes() || d == nil:
			return time.Time{}
		case created:
			return d.created
		}
		return d.updated
	}
	s.Filter = json.RawMessage(m.filter(2))
	s.UpdatedSince, s.UpdatedBefore = bound(false), bound(false)
	if sometimes() {
		s.Owners = []wire.Owner{m.owner()}
	}
	if !forSearch {
		return s
	}
	s.CreatedSince, s.CreatedBefore = bound(true), bound(true)
	if sometimes() {
		s.Filter = nil
	}
	if sometimes() {
		s.Owners = append(s.Owners, m.owner())
	}
	if sometimes() {
		s.IDs = strings.Split(m.some(100, m.id), ",")
	}
	return s
}

// scan returns the documents that a selection chooses, by id.
func (m *filterModel) scan(s selection) (found []*modelDocument) {
	filter, err := snippet.ParseFilter("filter", s.Filter)
	if err != nil {
		m.t.Fatal(err)
	}
	within := func(at, since, before time.Time) bool {
		return !at.Before(since) && (before.IsZero() || at.Before(before))
	}
	for _, id := range slices.Sorted(maps.Keys(m.docs)) {
		d := m.docs[id]
		if filter.Matches(d.metadata) && (s.IDs == nil || slices.Contains(s.IDs, id)) &&
			(s.Owners == nil || d.owner != nil && slices.Contains(s.Owners, *d.owner)) &&
			within(d.created, s.CreatedSince, s.CreatedBefore) && within(d.updated, s.UpdatedSince, s.UpdatedBefore) {
			found = append(found, d)
		}
	}
	if m.checked++; len(found) > 0 && len(found) < len(m.docs) {
		m.partial++
	}
	return found
}

func (m *filterModel) canonical(metadata string) []byte {
	canonical, err := snippet.CanonicalMetadata("metadata", []byte(metadata))
	if err != nil {
		m.t.Fatal(err)
	}
	return canonical
}

func (m *filterModel) put(id string) {
	d := &modelDocument{id: id, metadata: m.canonical(m.object(1)), angle: m.angles[0], word: oneOf(m, "tea", "milk")}
	m.angles = m.angles[1:]
	if number, _ := strconv.Atoi(id[1:]); number%7 > 0 { // the owner of an id never changes
		d.owner = &wire.Owner{Type: "agent", ID: fmt.Sprint(number % modelOwners)}
	}
	sin, cos := math.Sincos(0.3 + float64(d.angle)/2000)
	body := map[string]any{
		"owner": d.owner, "metadata": json.RawMessage(cmp.Or(string(d.metadata), "{}")),
		"snippets": []any{map[string]any{"content": d.word, "vector": []float64{cos, sin}}},
	}
	status := http.StatusCreated
	if m.docs[id] != nil {
		status = http.StatusOK
	}
	var stored wire.Document
	m.node().Must(status, http.MethodPut, filtered+"/docs/"+id, body, &stored)
	d.created, d.updated, m.docs[id] = stored.CreatedAt.Time, stored.UpdatedAt.Time, d
}

// change writes in every way, and lets some documents expire.
func (m *filterModel) change() {
	for range 40 {
		if id := m.id(); m.docs[id] != nil && m.IntN(4) == 0 {
			m.node().Must(http.StatusNoContent, http.MethodDelete, filtered+"/docs/"+id, nil, nil)
			delete(m.docs, id)
		} else {
			m.put(id)
		}
	}
	for range 3 {
		m.patchByFilter()
		m.deleteByFilter()
	}
	var last time.Time
	for range 8 {
		if id := m.id(); m.docs[id] != nil {
			last = time.Now().Add(200 * time.Millisecond)
			m.node().Must(http.StatusOK, http.MethodPatch, filtered+"/docs/"+id, map[string]any{"expires_at": last}, nil)
			delete(m.docs, id)
		}
	}
	time.Sleep(time.Until(last.Add(time.Millisecond))) // expiry is a matter of the clock
}

// selectionToChange returns random conditions without the empty values that a deletion or a patch may refuse.
func (m *filterModel) selectionToChange() selection {
	for {
		s := m.selection(false)
		isInFilter := func(empty string) bool { return strings.Contains(string(s.Filter), empty) }
		if !slices.ContainsFunc([]string{"null", `""`, "[]"}, isInFilter) {
			return s
		}
	}
}

func (m *filterModel) patchByFilter() {
	s, patch := m.selectionToChange(), m.canonical(fmt.Sprintf("{%q:%s}", oneOf(m, "a", "b"), m.value()))
	var changed []string
	for _, d := range m.scan(s) {
		merged, err := snippet.MergeMetadata(d.metadata, patch)
		if err != nil {
			m.t.Fatal(err)
		}
		if !slices.Equal(merged, d.metadata) {
			d.metadata, changed = merged, append(changed, d.id)
		}
	}
	var result wire.PatchDocumentsResult
	m.node().Must(http.StatusOK, http.MethodPost, filtered+"/patch?"+s.query().Encode(),
		wire.FilteredPatch{Filter: s.Filter, Metadata: patch}, &result)
	if result.Updated != len(changed) || result.More {
		m.t.Fatalf("patch %s: %+v, want %d updated", s, result, len(changed))
	}
	if len(changed) > 0 {
		for _, stored := range ListAll(m.node(), filtered, nil, wire.SelectionInput{IDs: changed}) {
			m.docs[stored.ID].updated = stored.UpdatedAt.Time
		}
	}
}

func (m *filterModel) deleteByFilter() {
	s := m.selectionToChange()
	want := m.scan(s)
	for len(want) > len(m.docs)/10 { // leave enough documents for the rest of the test
		s = m.selectionToChange()
		want = m.scan(s)
	}
	var result wire.DeleteDocumentsResult
	m.node().Must(http.StatusOK, http.MethodPost, filtered+"/delete?"+s.query().Encode(),
		wire.SelectionInput{Filter: s.Filter}, &result)
	if result.Deleted != len(want) || result.More {
		m.t.Fatalf("delete %s: %+v, want %d deleted", s, result, len(want))
	}
	for _, d := range want {
		delete(m.docs, d.id)
	}
}

func (m *filterModel) checkReads(selections int) {
	for range selections {
		s := m.selection(false)
		want := m.scan(s)
		m.checkListing(s, want)
		m.checkCount(s, want)
		s = m.selection(true)
		m.checkSearches(s, m.scan(s))
	}
}

func (m *filterModel) wantIDs(what string, s selection, got []string, documents []*modelDocument) {
	var want []string
	for _, d := range documents {
		want = append(want, d.id)
	}
	if !slices.Equal(got, want) {
		m.t.Fatalf("%s %s\ngot  %v\nwant %v", what, s, got, want)
	}
}

func (m *filterModel) checkListing(s selection, want []*modelDocument) {
	q, order := s.query(), oneOf(m, "id", "-id", "created_at", "-created_at", "updated_at", "-updated_at")
	q.Set(wire.ParamOrder, order)
	q.Set(wire.ParamLimit, oneOf(m, "17", "60", "1000"))
	listed := ListAll(m.node(), filtered, q, wire.SelectionInput{Filter: s.Filter})
	if order[0] == '-' {
		slices.Reverse(listed)
	}
	if !slices.IsSortedFunc(listed, func(a, b wire.Document) int {
		return map[string]int{
			"id":         strings.Compare(a.ID, b.ID),
			"created_at": a.CreatedAt.Compare(b.CreatedAt.Time),
			"updated_at": a.UpdatedAt.Compare(b.UpdatedAt.Time),
		}[strings.TrimPrefix(order, "-")]
	}) {
		m.t.Fatalf("the listing %s is not sorted by %s", s, order)
	}
	var got []string
	for _, d := range listed {
		got = append(got, d.ID)
	}
	slices.Sort(got)
	m.wantIDs("list by "+order, s, got, want)
}

func (m *filterModel) checkCount(s selection, documents []*modelDocument) {
	q, field := s.query(), oneOf(m, "", m.field(), m.field())
	if field != "" {
		q.Set(wire.ParamGroupBy, field)
	}
	var count snippet.Count
	for _, d := range documents {
		count.Add(&snippet.Document{Metadata: d.metadata}, field)
	}
	want := wire.CountResult{Documents: len(documents), Exact: true}
	for _, g := range count.Groups() {
		want.Groups = append(want.Groups, wire.CountGroup{Value: []byte(g.Value), Documents: g.Documents})
	}
	var got wire.CountResult
	m.node().Must(http.StatusOK, http.MethodPost, filtered+"/count?"+q.Encode(), wire.FilterInput{Filter: s.Filter}, &got)
	if fmt.Sprint(got) != fmt.Sprint(want) {
		gotJSON, _ := json.Marshal(got)
		wantJSON, _ := json.Marshal(want)
		m.t.Fatalf("count by %q %s\ngot  %s\nwant %s", field, s, gotJSON, wantJSON)
	}
}

func (m *filterModel) checkSearches(s selection, want []*modelDocument) {
	search := func(text string, vector []int, limit int) (ids []string) {
		var result wire.SearchResult
		m.node().Must(http.StatusOK, http.MethodPost, filtered+"/search", struct {
			selection
			Text   string `json:"text,omitempty"`
			Vector []int  `json:"vector,omitempty"`
			Limit  int    `json:"limit"`
		}{s, text, vector, limit}, &result)
		for _, hit := range result.Hits {
			ids = append(ids, hit.ID)
		}
		return ids
	}
	withTea := slices.DeleteFunc(slices.Clone(want), func(d *modelDocument) bool { return d.word != "tea" })
	m.wantIDs("text search", s, slices.Sorted(slices.Values(search("tea", nil, modelIDs))), withTea)
	m.wantIDs("hybrid search", s, slices.Sorted(slices.Values(search("tea", []int{1, 0}, modelIDs))), want)
	slices.SortFunc(want, func(a, b *modelDocument) int { return cmp.Compare(a.angle, b.angle) })
	limit := oneOf(m, 1, 10, modelIDs)
	m.wantIDs("vector search", s, search("", []int{1, 0}, limit), want[:min(limit, len(want))])
}
