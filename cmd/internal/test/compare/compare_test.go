// Package compare measures snipdb beside etcd, and beside other builds of itself.
package compare

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

// What a write or a read costs: three nodes on this machine, documents of one snippet in a
// collection without a text index. A write is acknowledged when a majority has it on disk. A
// read is answered by the leader from its own state.

// load is a number of clients that write or read values of one size.
type load struct {
	clients, bytes int
	what           string
}

// What a load does.
const (
	written  = "new"      // writes new keys
	replaced = "replaced" // writes the same 10,000 keys again and again
	read     = "read"     // reads keys that were written as new
)

func (l load) String() string { return fmt.Sprintf("%d\t%d KiB, %s", l.clients, l.bytes>>10, l.what) }

// database is a running cluster to write to.
type database struct {
	name string
	pids []int
	// request makes a put of a key to the leader, or a read if the value is nil.
	request func(key string, value []byte) *http.Request
	// check returns an error unless the request has succeeded.
	check func(*http.Response) error
	// transport returns a client's own connection.
	transport func() *http.Transport
	written   atomic.Int64 // new keys so far
}

// cost is what one run gave.
type cost struct {
	nodes  float64 // their CPU time for each write, in microseconds
	client float64 // the same of this process, which is not in nodes
	rate   float64 // writes per second
	p50    float64 // milliseconds
	p99    float64
}

// BenchmarkCPUTimeOfAWrite reports the CPU time that three nodes together spend on a write of 1 KiB from one of 64
// clients. One iteration is three seconds of writes.
func BenchmarkCPUTimeOfAWrite(b *testing.B) {
	db := startSnipdb(b, "snipdb")
	writes := load{64, 1 << 10, written}
	db.measure(b, writes, time.Second) // to warm up
	var cpu, rate float64
	for b.Loop() {
		c := db.measure(b, writes, 3*time.Second)
		cpu += c.nodes
		rate += c.rate
	}
	b.ReportMetric(cpu/float64(b.N), "cpu-us/write")
	b.ReportMetric(rate/float64(b.N), "writes/s")
	b.ReportMetric(0, "ns/op") // hides it
}

// BenchmarkCompareWrites is `make bench-compare`. SNIPDB_COMPARE names etcd or other builds of snipdb.
// They run at the same time and are written to in turn.
func BenchmarkCompareWrites(b *testing.B) {
	names := strings.Fields(os.Getenv("SNIPDB_COMPARE"))
	if len(names) == 0 {
		b.Skip("make bench-compare runs it")
	}
	databases := []*database{startSnipdb(b, "snipdb")}
	for _, name := range names {
		path, err := exec.LookPath(name)
		if err != nil {
			b.Fatalf("%v: put its directory on the PATH", err)
		}
		if filepath.Base(path) == "etcd" {
			databases = append(databases, startEtcd(b, path))
			continue
		}
		b.Setenv("PROCTEST_SNIPDB", path)
		databases = append(databases, startSnipdb(b, name))
	}
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer func() { _ = out.Flush() }()
	fmt.Fprintln(out, "clients\tdocument\t\tus/call\tsnipdb's share\tcalls/s\tsnipdb's share\tp99 ms\tclient us/call")
	const kib = 1 << 10
	for _, l := range []load{
		{1, kib, written}, {16, kib, written}, {64, kib, written}, {256, kib, written},
		{1, kib, read}, {64, kib, read}, {64, kib, replaced}, {64, 8 * kib, written},
	} {
		const rounds = 5
		costs := make([][]cost, len(databases))
		for range rounds {
			for i, db := range databases {
				costs[i] = append(costs[i], db.measure(b, l, 2*time.Second))
			}
		}
		for i, db := range databases {
			fmt.Fprintf(out, "%v\t%s\t%s\n", l, db.name, describe(costs[i], costs[0]))
		}
	}
}

// describe returns the medians of some runs, and those of snipdb's share in them. In brackets
// are the lowest and the highest share.
func describe(runs, snipdb []cost) string {
	sorted := func(value func(i int) float64) []float64 {
		var all []float64
		for i := range runs {
			all = append(all, value(i))
		}
		slices.Sort(all)
		return all
	}
	median := func(value func(c cost) float64) float64 {
		return sorted(func(i int) float64 { return value(runs[i]) })[len(runs)/2]
	}
	share := func(value func(c cost) float64) string {
		all := sorted(func(i int) float64 { return value(snipdb[i]) / value(runs[i]) })
		return fmt.Sprintf("%.2f (%.2f-%.2f)", all[len(all)/2], all[0], all[len(all)-1])
	}
	nodes := func(c cost) float64 { return c.nodes }
	rate := func(c cost) float64 { return c.rate }
	return fmt.Sprintf("%.0f\t%s\t%.0f\t%s\t%.1f\t%.0f", median(nodes), share(nodes), median(rate), share(rate),
		median(func(c cost) float64 { return c.p99 }), median(func(c cost) float64 { return c.client }))
}

// measure runs a load for some time, each client over a connection of its own.
func (db *database) measure(tb testing.TB, load load, d time.Duration) cost {
	tb.Helper()
	values := make([][]byte, 64)
	for i := range values {
		values[i] = []byte(bench.Text(1, int64(i), 0, load.bytes))
	}
	clients := make([]*http.Transport, load.clients)
	for i := range clients {
		clients[i] = db.transport()
		defer clients[i].CloseIdleConnections()
	}
	call := func(client *http.Transport, n int64) error {
		var key int64
		value := values[n%int64(len(values))]
		switch load.what {
		case written:
			key = db.written.Add(1)
		case replaced:
			key = -rand.Int64N(10_000)
		case read:
			key, value = 1+rand.Int64N(db.written.Load()), nil
		}
		resp, err := client.RoundTrip(db.request(fmt.Sprintf("key-%010d", key), value))
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, resp.Body)
		return errors.Join(err, resp.Body.Close(), db.check(resp))
	}
	return measureCalls(tb, db.name, db.pids, load.clients, d, func(client int, n int64) error {
		return call(clients[client], n)
	})
}

// measureCalls lets clients make calls for some time. Any error fails the test.
func measureCalls(
	tb testing.TB, name string, pids []int, clients int, d time.Duration, call func(client int, n int64) error,
) cost {
	tb.Helper()
	var failure atomic.Pointer[error]
	run := func(d time.Duration) bench.Summary {
		recorder := bench.NewRecorder()
		job := func(_ context.Context, worker int, n int64, due time.Time) {
			if err := call(worker, n); err != nil {
				failure.Store(&err)
			}
			recorder.Done(time.Since(due))
		}
		_, elapsed := bench.Load{Workers: clients, Duration: d}.Run(tb.Context(), job, nil)
		return recorder.Summary(elapsed)
	}
	run(200 * time.Millisecond) // opens the connections
	before, client := make([]time.Duration, len(pids)), proctest.CPUTime(tb, os.Getpid())
	for i, pid := range pids {
		before[i] = proctest.CPUTime(tb, pid)
	}
	s := run(d)
	var nodes time.Duration
	for i, pid := range pids {
		used := proctest.CPUTime(tb, pid) - before[i]
		nodes += used
	}
	client = proctest.CPUTime(tb, os.Getpid()) - client
	if err := failure.Load(); err != nil {
		tb.Errorf("%s: %v", name, *err)
	}
	each := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(s.Count) }
	return cost{nodes: each(nodes), client: each(client), rate: s.PerSecond, p50: s.P50, p99: s.P99}
}

func startSnipdb(tb testing.TB, name string) *database {
	tb.Helper()
	c := proctest.Start(tb, proctest.Options{Args: []string{"--profile", "default"}})
	leader := c.Leader()
	leader.Must(http.StatusCreated, http.MethodPut, "/v1/collections/bench", map[string]any{"analyzer": "none"}, nil)
	db := &database{
		name: name,
		request: func(key string, value []byte) *http.Request {
			url := leader.URL + "/v1/collections/bench/docs/" + key
			if value == nil {
				r, _ := http.NewRequest(http.MethodGet, url+"?consistency=local", nil)
				return r
			}
			body, _ := json.Marshal(wire.DocumentInput{Content: wire.Content{string(value)}})
			r, _ := http.NewRequest(http.MethodPut, url, bytes.NewReader(body))
			r.Header.Set("Content-Type", "application/json")
			return r
		},
		check: func(resp *http.Response) error {
			if resp.StatusCode >= 300 {
				return errors.New(resp.Status)
			}
			return nil
		},
		transport: func() *http.Transport { return &http.Transport{} },
	}
	for _, n := range c.Nodes {
		db.pids = append(db.pids, n.Pid())
	}
	return db
}

// startEtcd starts three nodes of etcd with its defaults.
func startEtcd(tb testing.TB, path string) *database {
	tb.Helper()
	db := &database{
		name: "etcd",
		check: func(resp *http.Response) error {
			if status := resp.Trailer.Get("Grpc-Status"); status != "0" {
				return fmt.Errorf("grpc status %q: %s", status, resp.Header.Get("Grpc-Message"))
			}
			return nil
		},
		transport: func() *http.Transport {
			tr := &http.Transport{Protocols: new(http.Protocols)}
			tr.Protocols.SetUnencryptedHTTP2(true)
			return tr
		},
	}
	voters := startEtcdVoters(tb, path, 3, false)
	for _, m := range voters {
		db.pids = append(db.pids, m.pid)
	}
	leader := voters[0].url
	db.request = func(key string, value []byte) *http.Request {
		// PutRequest has the key in field 1 and the value in field 2. RangeRequest has the
		// key in field 1, and serializable in field 7. gRPC puts a byte for the compression
		// and the length in front.
		message := appendField(make([]byte, 5, len(key)+len(value)+16), 1, []byte(key))
		method := "Put"
		if value == nil {
			method = "Range"
			message = append(message, 7<<3, 1)
		} else {
			message = appendField(message, 2, value)
		}
		binary.BigEndian.PutUint32(message[1:], uint32(len(message)-5))
		r, _ := http.NewRequest(http.MethodPost, leader+"/etcdserverpb.KV/"+method, bytes.NewReader(message))
		r.Header.Set("Content-Type", "application/grpc")
		r.Header.Set("Te", "trailers")
		return r
	}
	return db
}

// appendField appends a protobuf field of bytes.
func appendField(dst []byte, number byte, value []byte) []byte {
	dst = binary.AppendUvarint(append(dst, number<<3|2), uint64(len(value)))
	return append(dst, value...)
}

func freeAddr(tb testing.TB) string {
	tb.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	return l.Addr().String()
}
