package documents

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

var sqlSeed = flag.Uint64("sql-seed", 1, "seed of TestListsAndCountsAgreeWithSQL")

// Random lists, counts, changes and deletions give what SQLite gives for the same rows.
func TestListsAndCountsAgreeWithSQL(t *testing.T) {
	if err := exec.Command("python3", "-c", "import sqlite3").Run(); err != nil {
		t.Skipf("lists against SQL need Python's sqlite3: %v", err)
	}
	withOneAndTwoShards(t, func(t *testing.T, cl *client.Client) {
		s := &sqlRun{t: t, cl: cl, rand: rand.New(rand.NewPCG(*sqlSeed, 0))}
		s.expect("CREATE TABLE docs (id, owner, created_at, updated_at, metadata, PRIMARY KEY (id, owner))", nil)
		for range 4 {
			for range 4 {
				s.put()
			}
			for range 40 {
				s.list()
				s.count()
			}
			s.patchAndDelete()
		}
		s.compare()
	})
}

// sqlRun makes random calls, and notes for each the SQL statement that must have the same result.
type sqlRun struct {
	t          *testing.T
	cl         *client.Client
	rand       *rand.Rand
	updates    []time.Time // the times at which documents were written
	statements []string
	results    [][]string
}

func (s *sqlRun) expect(statement string, rows []string) {
	s.statements = append(s.statements, statement)
	s.results = append(s.results, rows)
}

func (s *sqlRun) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *sqlRun) oneOf(all ...string) string { return all[s.rand.IntN(len(all))] }

func (s *sqlRun) owner() *wire.Owner {
	return &wire.Owner{Type: "user", ID: fmt.Sprint("u", s.rand.IntN(6))}
}

// hour returns one of only 50 timestamps at random, so that many documents fall exactly on the boundary of a filter's
// time range.
func (s *sqlRun) hour() time.Time { return time.Date(2024, 1, 1, s.rand.IntN(50), 0, 0, 0, time.UTC) }

func (s *sqlRun) metadata() json.RawMessage {
	due := s.hour().In(time.FixedZone("", 3600*(s.rand.IntN(20)-10)))
	fields := []string{
		fmt.Sprintf(`"priority":%d`, s.rand.IntN(15)-3),
		fmt.Sprintf(`"due":%q`, due.Format(time.RFC3339)),
		fmt.Sprintf(`"source":{"name":"s%02d"}`, s.rand.IntN(1+s.rand.IntN(40))),
		`"mixed":` + s.oneOf("-2.5", "1", "1.0", "9007199254740993", "9007199254740992", `""`, `"1"`, `"a"`,
			`"B"`, `"é"`, "true", "false", "null", "[1]", "{}"),
	}
	fields = slices.DeleteFunc(fields, func(string) bool { return s.rand.IntN(6) == 0 })
	return json.RawMessage("{" + strings.Join(fields, ",") + "}")
}

// put creates or replaces random documents, in snipdb and in SQL. The SQL rows are built from the test's input, except
// for updated_at, which comes from the node's response.
func (s *sqlRun) put() {
	for range 25 {
		id := fmt.Sprint("d", s.rand.IntN(150))
		in := wire.DocumentInput{Owner: s.owner(), Metadata: s.metadata(), CreatedAt: &wire.Time{Time: s.hour()}}
		doc, _, err := s.cl.PutDocument(s.t.Context(), listed, id, in)
		s.must(err)
		s.updates = append(s.updates, doc.UpdatedAt.Time)
		s.expect(fmt.Sprintf("REPLACE INTO docs VALUES ('%s', '%s', %d, %d, '%s')",
			id, in.Owner.ID, in.CreatedAt.UnixMilli(), doc.UpdatedAt.UnixMilli(), in.Metadata), nil)
	}
}

// filter returns a random filter, and the equivalent SQL condition.
func (s *sqlRun) filter() (f client.Filter, where string) {
	where = "true"
	sometimes := func() bool { return s.rand.IntN(4) == 0 }
	bound := func(condition string, at time.Time) time.Time {
		if !sometimes() {
			return time.Time{}
		}
		where += fmt.Sprintf(" AND %s %d", condition, at.UnixMilli())
		return at
	}
	f.CreatedSince = bound("created_at >=", s.hour())
	f.CreatedBefore = bound("created_at <", s.hour())
	f.UpdatedSince = bound("updated_at >=", s.updates[s.rand.IntN(len(s.updates))])
	f.UpdatedBefore = bound("updated_at <", s.updates[s.rand.IntN(len(s.updates))])
	if sometimes() {
		owner := s.owner()
		f.Owner = owner
		where += fmt.Sprintf(" AND owner = '%s'", owner.ID)
	}
	if sometimes() {
		least := s.rand.IntN(12)
		f.Match = fmt.Sprintf(`{"priority":{"$gte":%d}}`, least)
		where += fmt.Sprintf(" AND metadata ->> 'priority' >= %d", least)
	}
	return f, where
}

// sqlOrders has the ORDER BY of each field. A ? stands for the direction.
var sqlOrders = map[string]string{
	"priority":    "metadata ->> 'priority' ?",
	"due":         "unixepoch(metadata ->> 'due') ?",
	"source.name": "metadata ->> '$.source.name' ?",
	// SQLite sorts numbers before texts, and texts before blobs. Booleans become blobs here, to sort after texts.
	"mixed": `CASE json_type(metadata, '$.mixed') WHEN 'false' THEN x'00' WHEN 'true' THEN x'01'
		WHEN 'array' THEN NULL WHEN 'object' THEN NULL ELSE metadata ->> 'mixed' END ?`,
}

func (s *sqlRun) list() {
	f, where := s.filter()
	q := client.ListQuery{Filter: f, Limit: 3 + s.rand.IntN(60)}
	name := s.oneOf("priority", "due", "source.name", "mixed", "id", "created_at", "updated_at")
	sign := s.oneOf("", "-")
	order, byField := sqlOrders[name]
	if byField {
		q.OrderBy = sign + name
		order += " NULLS LAST, id, owner"
	} else {
		q.Order = sign + name
		order = name + " ?, owner ?"
	}
	order = strings.ReplaceAll(order, "?", map[string]string{"": "ASC", "-": "DESC"}[sign])
	var keys []string
	times := map[string][]string{"created_at": nil, "updated_at": nil}
	for _, d := range allPages(s.t, s.cl, q, func() {}) {
		keys = append(keys, d.ID+" "+d.Owner.ID)
		times["created_at"] = append(times["created_at"], fmt.Sprint(d.CreatedAt.UnixMilli()))
		times["updated_at"] = append(times["updated_at"], fmt.Sprint(d.UpdatedAt.UnixMilli()))
	}
	// The order of documents with equal timestamps depends on the shards. So compare the sequence of timestamps and the
	// set of documents separately.
	if got, byTime := times[name]; byTime {
		s.expect(fmt.Sprintf("SELECT %s FROM docs WHERE %s ORDER BY %s", name, where, order), got)
		slices.Sort(keys)
		order = "id, owner"
	}
	s.expect(fmt.Sprintf("SELECT id, owner FROM docs WHERE %s ORDER BY %s", where, order), keys)
}

func (s *sqlRun) count() {
	f, where := s.filter()
	all, _, err := s.cl.CountDocuments(s.t.Context(), listed, f, "")
	s.must(err)
	field := s.oneOf("priority", "source.name")
	limit := 1 + s.rand.IntN(20)
	top, _, err := s.cl.CountMostFrequent(s.t.Context(), listed, f, field, limit)
	s.must(err)
	s.expect("SELECT count(*), count(*) FROM docs WHERE "+where, []string{fmt.Sprint(all.Documents, top.Documents)})
	s.expect(fmt.Sprintf("SELECT metadata -> '$.%s' AS v, count(*) FROM docs WHERE %s AND v IS NOT NULL "+
		"GROUP BY v ORDER BY 2 DESC, v LIMIT %d", field, where, limit), groupRows(top))
}

// patchAndDelete patches a mark into the old documents that match a random filter, and deletes all marked documents. It
// then deletes documents by their creation time alone.
func (s *sqlRun) patchAndDelete() {
	ctx := s.t.Context()
	f, where := s.filter()
	if f.CreatedBefore.IsZero() {
		f.CreatedBefore = s.hour()
		where += fmt.Sprint(" AND created_at < ", f.CreatedBefore.UnixMilli())
	}
	patched, _, err := s.cl.PatchMatching(ctx, listed, f, wire.MetadataPatch{Metadata: []byte(`{"old":true}`)})
	s.must(err)
	deleted, _, err := s.cl.DeleteMatching(ctx, listed, client.Filter{Match: `{"old":true}`})
	s.must(err)
	s.expect("DELETE FROM docs WHERE "+where, nil)
	s.expect("SELECT changes(), changes()", []string{fmt.Sprint(patched, deleted)})

	since := s.hour()
	before := since.Add(5 * time.Hour)
	deleted, _, err = s.cl.DeleteMatching(ctx, listed, client.Filter{CreatedSince: since, CreatedBefore: before})
	s.must(err)
	s.expect(fmt.Sprintf("DELETE FROM docs WHERE created_at >= %d AND created_at < %d",
		since.UnixMilli(), before.UnixMilli()), nil)
	s.expect("SELECT changes()", []string{fmt.Sprint(deleted)})
}

// compare runs the recorded statements in SQLite, and compares their results with snipdb's.
func (s *sqlRun) compare() {
	const program = `import json, sqlite3, sys
db = sqlite3.connect(":memory:")
json.dump([[" ".join(map(str, row)) for row in db.execute(sql)] for sql in json.load(sys.stdin)], sys.stdout)`
	input, err := json.Marshal(s.statements)
	s.must(err)
	cmd := PythonCommand(s.t, nil, ".", "python3", "-c", program)
	cmd.Stdin = bytes.NewReader(input)
	var want [][]string
	s.must(json.Unmarshal([]byte(MustRun(s.t, cmd)), &want))
	for i, got := range s.results {
		if !slices.Equal(got, want[i]) {
			s.t.Fatalf("-sql-seed %d: %s\nsnipdb: %q\nSQLite: %q", *sqlSeed, s.statements[i], got, want[i])
		}
	}
	s.t.Logf("%d rows of results agree", len(slices.Concat(want...)))
}
