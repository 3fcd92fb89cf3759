package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/snipdb/snipdb/cmd/internal/bench"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	comparedDimension = 384
	// comparedQuestions is how many vectors at the end of the file are searched for, and not stored.
	comparedQuestions = 200
	comparedHits      = 10
)

// vectorDatabase has the vectors of the file. Their ids are their places in it.
type vectorDatabase struct {
	name string
	// ready is how long it took to store the vectors and to get ready for searches, cpu the processor time of that.
	ready, cpu time.Duration
	pids       func() []int
	ways       []vectorSearch
}

// vectorSearch is a way to search. connect makes the searches of a client, from 0.
type vectorSearch struct {
	name    string
	connect func(client int) (searchFunc, error)
}

type searchFunc func(vector []float32) (ids []int, err error)

// TestCompareVectors is `make bench-compare-vectors`: the nearest vectors, from one node of snipdb and from PostgreSQL
// with pgvector's HNSW index, on the same machine.
func TestCompareVectors(t *testing.T) {
	file, server := os.Getenv("SNIPDB_COMPARE_VECTORS"), os.Getenv("SNIPDB_COMPARE_POSTGRES")
	if file == "" || server == "" {
		t.Skip("make bench-compare-vectors runs it")
	}
	vectors := readVectors(t, file)
	stored, questions := vectors[:len(vectors)-comparedQuestions], vectors[len(vectors)-comparedQuestions:]
	pgvector := startPgvector(t, server, filepath.Base(file), stored)
	snipdb := startVectors(t, stored)

	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer func() { _ = out.Flush() }()
	fmt.Fprintln(out, "database\tstored and ready s\tprocessor s\tMB of memory")
	for _, db := range []*vectorDatabase{snipdb, pgvector} {
		fmt.Fprintf(out, "%s\t%.0f\t%.0f\t%d\n",
			db.name, db.ready.Seconds(), db.cpu.Seconds(), memory(t, db.pids())>>10)
	}
	fmt.Fprintln(out, "\nsearch\trecall\tp50 ms, 1 client\tsearches/s, 8 clients\tprocessor ms")

	// `snipctl bench search` compares exact searches with a full scan.
	nearest := answers(t, snipdb.ways[0], questions)
	type row struct {
		db     *vectorDatabase
		way    vectorSearch
		recall float64
		costs  [2][]cost // of one client, and of eight
	}
	var rows []*row
	for _, db := range []*vectorDatabase{snipdb, pgvector} {
		for _, way := range db.ways {
			r := &row{db: db, way: way, recall: recall(answers(t, way, questions), nearest)}
			rows = append(rows, r)
			t.Logf("%s: recall %.3f", way.name, r.recall)
		}
	}
	const rounds = 5
	for range rounds {
		for _, r := range rows {
			for i, clients := range []int{1, 8} {
				r.costs[i] = append(r.costs[i], measureSearches(t, r.db, r.way, questions, clients))
			}
		}
	}
	for _, r := range rows {
		median := func(i int, value func(cost) float64) float64 {
			values := make([]float64, rounds)
			for n, c := range r.costs[i] {
				values[n] = value(c)
			}
			slices.Sort(values)
			return values[rounds/2]
		}
		fmt.Fprintf(out, "%s\t%.3f\t%.2f\t%.0f\t%.2f\n", r.way.name, r.recall,
			median(0, func(c cost) float64 { return c.p50 }),
			median(1, func(c cost) float64 { return c.rate }),
			median(1, func(c cost) float64 { return c.nodes / 1000 }))
	}
}

// readVectors reads a file of little-endian 32-bit numbers.
func readVectors(t *testing.T, file string) (all [][]float32) {
	t.Helper()
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for row := range slices.Chunk(raw, 4*comparedDimension) {
		v := make([]float32, len(row)/4)
		for i := range v {
			v[i] = math.Float32frombits(binary.LittleEndian.Uint32(row[4*i:]))
		}
		all = append(all, v)
	}
	if len(raw)%(4*comparedDimension) != 0 || len(all) < 2*comparedQuestions {
		t.Fatalf("%s has %d bytes, not at least %d vectors of %d numbers of 4 bytes",
			file, len(raw), 2*comparedQuestions, comparedDimension)
	}
	return all
}

func answers(t *testing.T, way vectorSearch, questions [][]float32) (all [][]int) {
	t.Helper()
	search, err := way.connect(0)
	for _, q := range questions {
		if err != nil {
			break
		}
		var ids []int
		ids, err = search(q)
		all = append(all, ids)
	}
	if err != nil {
		t.Fatalf("%s: %v", way.name, err)
	}
	return all
}

// recall is the share of the nearest that were found.
func recall(found, nearest [][]int) float64 {
	right := 0
	for i, ids := range nearest {
		for _, id := range ids {
			if slices.Contains(found[i], id) {
				right++
			}
		}
	}
	return float64(right) / float64(len(nearest)*comparedHits)
}

func measureSearches(t *testing.T, db *vectorDatabase, way vectorSearch, questions [][]float32, clients int) cost {
	t.Helper()
	searches := make([]searchFunc, clients)
	for i := range searches {
		var err error
		if searches[i], err = way.connect(i); err != nil {
			t.Fatal(err)
		}
	}
	recorder := bench.NewRecorder()
	job := func(_ context.Context, worker int, n int64, due time.Time) {
		if _, err := searches[worker](questions[n%comparedQuestions]); err != nil {
			t.Errorf("%s: %v", way.name, err)
		}
		recorder.Done(time.Since(due))
	}
	before := processorTime(t, db.pids()...)
	_, elapsed := bench.Load{Workers: clients, Duration: 2 * time.Second}.Run(t.Context(), job, nil)
	s := recorder.Summary(elapsed)
	used := processorTime(t, db.pids()...) - before
	return cost{nodes: float64(used.Microseconds()) / float64(s.Count), rate: s.PerSecond, p50: s.P50}
}

func startVectors(t *testing.T, vectors [][]float32) *vectorDatabase {
	t.Helper()
	node := proctest.Start(t, proctest.Options{Nodes: 1, Args: []string{"--profile", "default"}}).Nodes[0]
	db := &vectorDatabase{name: "snipdb", pids: func() []int { return []int{node.Pid()} }}
	cl, err := client.New([]string{node.URL}, client.Options{MaxIdleConns: 16})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	node.Must(http.StatusCreated, http.MethodPut, "/v1/collections/bench",
		map[string]any{"analyzer": "none", "dimension": comparedDimension}, nil)
	search := func(name string, approximate bool) vectorSearch {
		return vectorSearch{name, func(int) (searchFunc, error) {
			return func(vector []float32) (ids []int, err error) {
				in := wire.SearchInput{Vector: vector, Approximate: approximate}
				found, _, err := cl.Search(t.Context(), "bench", in)
				if err != nil {
					return nil, err
				}
				for _, hit := range found.Hits {
					id, _ := strconv.Atoi(hit.ID)
					ids = append(ids, id)
				}
				return ids, nil
			}, nil
		}}
	}
	db.ways = []vectorSearch{search("snipdb, exact", false), search("snipdb, approximate", true)}

	before, begin := processorTime(t, db.pids()...), time.Now()
	_, err = cl.ImportDocuments(t.Context(), "bench", func(yield func(wire.DocumentInput) bool) {
		for i, v := range vectors {
			id := strconv.Itoa(i)
			snippet := wire.SnippetInput{Content: id, Vector: v, Model: "bench"}
			if !yield(wire.DocumentInput{ID: id, Snippets: []wire.SnippetInput{snippet}}) {
				return
			}
		}
	}, client.ImportOptions{StopOnError: true})
	if err != nil {
		t.Fatal(err)
	}
	answers(t, db.ways[1], vectors[:1])
	db.ready, db.cpu = time.Since(begin), processorTime(t, db.pids()...)-before
	return db
}

// startPgvector stores the vectors in a table that has the name of the file. If it has an index already, from an
// earlier run, only the searches are measured.
func startPgvector(t *testing.T, server, file string, vectors [][]float32) *vectorDatabase {
	t.Helper()
	connect := func() (*pgconn.PgConn, error) {
		conn, err := pgconn.Connect(t.Context(), server)
		if err == nil {
			t.Cleanup(func() { _ = conn.Close(context.Background()) })
		}
		return conn, err
	}
	conn, err := connect()
	if err != nil {
		t.Fatal(err)
	}
	run := func(format string, args ...any) string {
		t.Helper()
		results, err := conn.Exec(t.Context(), fmt.Sprintf(format, args...)).ReadAll()
		if err != nil {
			t.Fatal(err)
		}
		if last := results[len(results)-1]; len(last.Rows) > 0 {
			return string(last.Rows[0][0])
		}
		return ""
	}
	main := run(`select split_part(pg_read_file('postmaster.pid'), E'\n', 1)`)
	db := &vectorDatabase{name: "pgvector", pids: func() (pids []int) {
		children, err := os.ReadFile(fmt.Sprintf("/proc/%s/task/%[1]s/children", main))
		if err != nil {
			t.Fatal(err)
		}
		for _, field := range append(strings.Fields(string(children)), main) {
			pid, _ := strconv.Atoi(field)
			pids = append(pids, pid)
		}
		return pids
	}}
	table, index := pgx.Identifier{file}.Sanitize(), pgx.Identifier{file + "_hnsw"}.Sanitize()
	if run("select to_regclass('%s')", index) == "" {
		before, begin := processorTime(t, db.pids()...), time.Now()
		run("create extension if not exists vector")
		run("drop table if exists %s; create table %s (id bigint, v vector(%d))", table, table, comparedDimension)
		into := fmt.Sprintf("copy %s from stdin with (format binary)", table)
		_, err := conn.CopyFrom(t.Context(), copyRows(vectors), into)
		if err != nil {
			t.Fatal(err)
		}
		run("set maintenance_work_mem = '4GB'; set max_parallel_maintenance_workers = %d", runtime.GOMAXPROCS(0))
		run("create index %s on %s using hnsw (v vector_cosine_ops)", index, table)
		db.ready, db.cpu = time.Since(begin), processorTime(t, db.pids()...)-before
	}
	search := func(name, settings string) vectorSearch {
		var connected []searchFunc
		return vectorSearch{name, func(client int) (searchFunc, error) {
			if client < len(connected) {
				return connected[client], nil
			}
			conn, err := connect()
			if err != nil {
				return nil, err
			}
			_, err = conn.Exec(t.Context(), settings).ReadAll()
			if err != nil {
				return nil, err
			}
			query := fmt.Sprintf("select id from %s order by v <=> $1 limit %d", table, comparedHits)
			if _, err := conn.Prepare(t.Context(), "nearest", query, nil); err != nil {
				return nil, err
			}
			binaryFormat := []int16{1}
			connected = append(connected, func(vector []float32) (ids []int, err error) {
				values := [][]byte{appendVector(nil, vector)}
				found := conn.ExecPrepared(t.Context(), "nearest", values, binaryFormat, binaryFormat).Read()
				for _, row := range found.Rows {
					ids = append(ids, int(binary.BigEndian.Uint64(row[0])))
				}
				return ids, found.Err
			})
			return connected[client], nil
		}}
	}
	for _, ef := range []int{40, 100, 300, 1000} {
		setting := fmt.Sprint("hnsw.ef_search = ", ef)
		db.ways = append(db.ways, search("pgvector, "+setting, "set "+setting))
	}
	return db
}

// memory is what some processes use. What they share counts once.
func memory(t *testing.T, pids []int) (kib int) {
	t.Helper()
	for _, pid := range pids {
		rollup, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(rollup), "\nPss:")
		n, _ := strconv.Atoi(strings.Fields(rest)[0])
		kib += n
	}
	return kib
}

// copyRows returns the rows of a table in PostgreSQL's binary format.
func copyRows(vectors [][]float32) io.Reader {
	r, w := io.Pipe()
	go func() {
		row := append([]byte("PGCOPY\n\xff\r\n\x00"), make([]byte, 8)...)
		for i, v := range vectors {
			row = binary.BigEndian.AppendUint16(row, 2) // columns
			row = binary.BigEndian.AppendUint32(row, 8)
			row = binary.BigEndian.AppendUint64(row, uint64(i))
			row = binary.BigEndian.AppendUint32(row, uint32(4+4*len(v)))
			row = appendVector(row, v)
			if _, err := w.Write(row); err != nil {
				return
			}
			row = row[:0]
		}
		_, _ = w.Write([]byte{0xff, 0xff})
		_ = w.Close()
	}()
	return r
}

// appendVector appends a value of pgvector's type.
func appendVector(dst []byte, v []float32) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(v)))
	dst = binary.BigEndian.AppendUint16(dst, 0) // unused
	for _, x := range v {
		dst = binary.BigEndian.AppendUint32(dst, math.Float32bits(x))
	}
	return dst
}
