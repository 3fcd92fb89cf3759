package postgres

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// postgres is called with prepared statements and binary values, and with one round trip for each transaction.
type postgres struct {
	*processes
	vectorType int // the OID of pgvector's type
	clients    []*pgconn.PgConn
}

func startPostgres(ctx context.Context, tb testing.TB, programs string, nodes int) *postgres {
	p := &postgres{processes: startProcesses(ctx, tb, programs, nodes)}
	// Older versions of pgvector have no halfvec.
	if _, err := p.primary().Exec(ctx, `create extension vector; select 'halfvec'::regtype`).ReadAll(); err != nil {
		tb.Fatalf("the Postgres in %s lacks pgvector: %v\n%s", programs, err, installHint)
	}
	p.exec(p.primary(), createTable)
	p.vectorType = p.numbers(p.primary(), `select 'vector'::regtype::oid`)[0]
	return p
}

func (p *postgres) primary() *pgconn.PgConn { return p.nodes[0].admin }

func (p *postgres) name() string { return "Postgres" }

func (p *postgres) version() string {
	server, _, _ := strings.Cut(p.primary().ParameterStatus("server_version"), " ")
	extension := p.exec(p.primary(), `select extversion from pg_extension where extname = 'vector'`)[0][0]
	return fmt.Sprintf("%s with pgvector %s", server, extension)
}

func (p *postgres) cpuTime() time.Duration {
	var pids []int
	for _, n := range p.nodes {
		pids = append(pids, n.pid)
	}
	return proctest.CPUTimeWithChildren(p.tb, pids...)
}

// connect keeps the connections that it has, because each has its own plans and caches.
func (p *postgres) connect(clients int) {
	for len(p.clients) < clients {
		conn, err := p.dial(p.nodes[0])
		must(p.tb, "connect to Postgres", err)
		for name, s := range statements {
			_, err := conn.Prepare(p.ctx, name, s.sql, nil)
			must(p.tb, "prepare "+name, err)
		}
		p.clients = append(p.clients, conn)
	}
}

func (p *postgres) add(d document) request {
	return p.transaction(call{"add", [][]byte{
		[]byte(d.owner), []byte(d.id), encodeJSONB(d.metadata()), []byte(d.texts[0]), encodeVector(d.vectors[0]),
	}})
}

func (p *postgres) replace(d document) request {
	var texts, vectors [][]byte
	for i, text := range d.texts {
		texts = append(texts, []byte(text))
		vectors = append(vectors, encodeVector(d.vectors[i]))
	}
	return p.transaction(
		call{"delete", [][]byte{[]byte(d.owner), []byte(d.id)}},
		call{"insert", [][]byte{
			[]byte(d.owner), []byte(d.id), encodeJSONB(d.metadata()),
			encodeArray(textType, texts), encodeArray(p.vectorType, vectors),
		}},
	)
}

func (p *postgres) search(q query) request {
	// As in snipdb, a snippet needs only one of the words.
	anyWord := []byte(strings.Join(terms(q.text), " | "))
	switch {
	case q.owner == "":
		return p.transaction(call{"whole", [][]byte{encodeVector(q.vector)}})
	case q.text == "":
		return p.transaction(call{"vector", [][]byte{[]byte(q.owner), encodeVector(q.vector)}})
	case q.vector == nil:
		return p.transaction(call{"text", [][]byte{[]byte(q.owner), anyWord}})
	default:
		return p.transaction(call{"hybrid", [][]byte{[]byte(q.owner), anyWord, encodeVector(q.vector)}})
	}
}

// call is the name of a statement, with its arguments.
type call struct {
	statement string
	args      [][]byte
}

func (p *postgres) transaction(calls ...call) request {
	allBinary := []int16{1}
	batch := new(pgconn.Batch)
	for _, c := range calls {
		batch.ExecPrepared(c.statement, c.args, allBinary, allBinary)
	}
	return func(ctx context.Context, client int) (response, error) {
		results, err := p.clients[client].ExecBatch(ctx, batch).ReadAll()
		return func() ([]hit, error) { return decodeRows(results[0].Rows) }, err
	}
}

func (p *postgres) bulkLoad(docs []document) func() {
	rows := encodeCopy(docs)
	return func() {
		ctx, cancel := context.WithTimeout(p.ctx, stepTimeout)
		defer cancel()
		p.exec(p.primary(), beginBulkLoad)
		_, err := p.primary().CopyFrom(ctx, bytes.NewReader(rows), copyRows)
		must(p.tb, "copy the rows", err)
		p.exec(p.primary(), endBulkLoad)
	}
}

func (p *postgres) buildHNSW() {
	p.exec(p.primary(), createHNSW)
	p.exec(p.primary(), `checkpoint`)
}

// setEFSearch sets how many candidates a search of the HNSW index keeps, for the clients that are connected.
func (p *postgres) setEFSearch(candidates int) {
	for _, conn := range p.clients {
		p.exec(conn, fmt.Sprint(`set hnsw.ef_search = `, candidates))
	}
}

func (p *postgres) catchUp() {
	p.exec(p.primary(), `vacuum snippets`)
	for _, n := range p.nodes {
		p.exec(n.admin, `checkpoint`)
	}
}

func (p *postgres) counts() []counts {
	var all []counts
	for _, n := range p.nodes {
		row := p.numbers(n.admin, countRows)
		all = append(all, counts{documents: row[0], snippets: row[1], vectors: row[2]})
	}
	return all
}

// checkPlans fails if a statement doesn't use its index, which would be unfair to Postgres.
func (p *postgres) checkPlans(names ...string) {
	for _, name := range names {
		s := statements[name]
		var plan string
		for _, row := range p.exec(p.primary(), `explain (generic_plan, costs off) `+s.sql) {
			plan += string(row[0]) + "\n"
		}
		if !strings.Contains(plan, s.index) || strings.Contains(plan, "Seq Scan") {
			p.tb.Fatalf("Postgres's plan for %q must use %s, and scan no table:\n%s", name, s.index, plan)
		}
	}
}

// exec runs SQL that isn't prepared, and returns the rows of its last statement as text.
func (p *postgres) exec(conn *pgconn.PgConn, sql string) [][][]byte {
	ctx, cancel := context.WithTimeout(p.ctx, stepTimeout)
	defer cancel()
	results, err := conn.Exec(ctx, sql).ReadAll()
	must(p.tb, sql, err)
	return results[len(results)-1].Rows
}

// numbers returns the first row of a query for integers.
func (p *postgres) numbers(conn *pgconn.PgConn, sql string) []int {
	var row []int
	for _, value := range p.exec(conn, sql)[0] {
		n, err := strconv.Atoi(string(value))
		must(p.tb, sql, err)
		row = append(row, n)
	}
	return row
}
