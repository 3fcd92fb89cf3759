package postgres

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const collection = "/v1/collections/memory"

// snipdb has its default settings, and is called as its manual says.
type snipdb struct {
	tb      testing.TB
	ctx     context.Context
	nodes   []*proctest.Node
	leader  *proctest.Node
	clients []*httpConn
}

// httpConn takes the place of http.Client, which would cost more CPU time than the driver of Postgres.
type httpConn struct {
	net.Conn
	reader *bufio.Reader
	used   time.Time
}

func startSnipdb(ctx context.Context, tb testing.TB, nodes int) *snipdb {
	cluster := proctest.Start(tb, proctest.Options{Nodes: nodes, Production: true})
	s := &snipdb{tb: tb, ctx: ctx, nodes: cluster.Nodes, leader: cluster.Leader()}
	tb.Cleanup(s.disconnect)
	settings := map[string]any{"dimension": dimension, "ids": "per_owner"}
	proctest.Eventually(tb, "the collection exists", func() error { // once the cluster has raised its format level
		must(tb, "create the collection", ctx.Err())
		a, err := s.leader.Do(ctx, http.MethodPut, collection, settings)
		if err == nil && a.Status >= http.StatusMultipleChoices {
			err = fmt.Errorf("status %d: %s", a.Status, a.Body)
		}
		return err
	})
	return s
}

func (s *snipdb) name() string { return "snipdb" }

func (s *snipdb) version() string {
	var identity wire.Identity
	s.leader.Must(http.StatusOK, http.MethodGet, "/v1/cluster/identity", nil, &identity)
	return identity.Version
}

func (s *snipdb) cpuTime() time.Duration {
	var sum time.Duration
	for _, n := range s.nodes {
		sum += proctest.CPUTime(s.tb, n.Pid())
	}
	return sum
}

// connect keeps the connections that it has, unless the node may have closed them for being idle.
func (s *snipdb) connect(clients int) {
	s.clients = slices.DeleteFunc(s.clients, func(conn *httpConn) bool {
		stale := time.Since(conn.used) > time.Minute
		if stale {
			_ = conn.Close()
		}
		return stale
	})
	for len(s.clients) < clients {
		s.clients = append(s.clients, s.dial())
	}
	for _, conn := range s.clients {
		must(s.tb, "set a deadline", conn.SetDeadline(time.Now().Add(stepTimeout)))
	}
}

func (s *snipdb) dial() *httpConn {
	conn, err := new(net.Dialer).DialContext(s.ctx, "tcp", s.leader.HTTPAddr)
	must(s.tb, "connect to snipdb", err)
	return &httpConn{Conn: conn, reader: bufio.NewReaderSize(conn, 64<<10), used: time.Now()}
}

func (s *snipdb) disconnect() {
	for _, conn := range s.clients {
		_ = conn.Close()
	}
	s.clients = nil
}

func (s *snipdb) add(d document) request { return s.replace(d) }

func (s *snipdb) replace(d document) request {
	return s.request(http.MethodPut, collection+"/docs/"+d.id, documentInput(d))
}

func (s *snipdb) search(q query) request {
	in := wire.SearchInput{Limit: new(limit), VectorBase64: base64Vector(q.vector)}
	if q.owner == "" {
		in.Approximate = true
	} else {
		in.Owners = &wire.Only[wire.Owner]{{Type: "agent", ID: q.owner}}
	}
	if q.text != "" {
		in.Text = q.text
		in.Syntax = "plain"
	}
	if q.plain {
		in.Fusion = "rrf"
		in.Typos = new(false)
		in.Understand = new(false)
	}
	return s.request(http.MethodPost, collection+"/search", in)
}

// bulkLoad includes a first search, which loads the vectors and the vocabulary.
func (s *snipdb) bulkLoad(docs []document) func() {
	lines := importLines(s.tb, docs)
	message := httpMessage(http.MethodPost, collection+"/import?results=errors", "application/x-ndjson", lines)
	return func() {
		s.connect(1)
		body, err := s.clients[0].roundTrip(message)
		must(s.tb, "import", err)
		// Only lines that have failed are reported, so the response must be the summary alone.
		var summary wire.ImportResult
		if err := json.Unmarshal(body, &summary); err != nil || summary.Applied != len(docs) {
			s.tb.Fatalf("import of %d documents: %.500s", len(docs), body)
		}
		s.disconnect() // an import closes its connection
		s.connect(1)
		_, err = s.search(query{text: "trees", vector: docs[0].vectors[0]})(s.ctx, 0)
		must(s.tb, "search after the import", err)
	}
}

// catchUp takes a snapshot, which writes RocksDB's memtables to disk. Each node also gets a search by text, because a
// node that nobody searches puts off indexing its newest snippets.
func (s *snipdb) catchUp() {
	for _, n := range s.nodes {
		n.Must(http.StatusOK, http.MethodPost, collection+"/search", wire.SearchInput{Text: "trees"}, nil)
		n.Must(http.StatusOK, http.MethodPost, "/v1/cluster/snapshot", nil, nil)
	}
}

func (s *snipdb) counts() []counts {
	var all []counts
	for _, n := range s.nodes {
		var c wire.Collection
		n.Must(http.StatusOK, http.MethodGet, collection+"?consistency=linearizable", nil, &c)
		all = append(all, counts{documents: int(c.Documents), snippets: int(c.Snippets), vectors: int(c.Embedded)})
	}
	return all
}

func (s *snipdb) request(method, path string, in any) request {
	body, err := json.Marshal(in)
	must(s.tb, "encode a request", err)
	message := httpMessage(method, path, wire.TypeJSON, body)
	return func(_ context.Context, client int) (response, error) {
		body, err := s.clients[client].roundTrip(message)
		return func() ([]hit, error) { return decodeSearchResult(body) }, err
	}
}

func httpMessage(method, path, contentType string, body []byte) []byte {
	const format = "%s %s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s"
	return fmt.Appendf(nil, format, method, path, contentType, len(body), body)
}

// roundTrip sends a request, and returns the body of a successful response.
func (c *httpConn) roundTrip(message []byte) ([]byte, error) {
	c.used = time.Now()
	if _, err := c.Write(message); err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusCreated {
		return nil, fmt.Errorf("status %d: %.500s", resp.StatusCode, body)
	}
	return body, err
}

// importLines returns the documents as the body of an import.
func importLines(tb testing.TB, docs []document) []byte {
	var lines bytes.Buffer
	for _, d := range docs {
		in := documentInput(d)
		in.ID = d.id
		must(tb, "encode a document", json.NewEncoder(&lines).Encode(in))
	}
	return lines.Bytes()
}

func documentInput(d document) wire.DocumentInput {
	in := wire.DocumentInput{Owner: &wire.Owner{Type: "agent", ID: d.owner}}
	in.Metadata, _ = json.Marshal(d.metadata())
	for i, text := range d.texts {
		in.Snippets = append(in.Snippets, wire.SnippetInput{Content: text, VectorBase64: base64Vector(d.vectors[i])})
	}
	return in
}

func base64Vector(v vector) string {
	raw, _ := binary.Append(nil, binary.LittleEndian, []float32(v))
	return base64.StdEncoding.EncodeToString(raw)
}

func decodeSearchResult(body []byte) ([]hit, error) {
	var result wire.SearchResult
	if err := json.Unmarshal(body, &result); err != nil {
		return nil, err
	}
	if result.Warning != "" {
		return nil, errors.New(result.Warning)
	}
	hits := make([]hit, len(result.Hits))
	for i, h := range result.Hits {
		hits[i] = hit{id: h.ID, index: h.Index, text: h.Content}
		if h.Owner != nil {
			hits[i].owner = h.Owner.ID
		}
		if err := json.Unmarshal(h.Metadata, &hits[i].metadata); err != nil {
			return nil, err
		}
	}
	return hits, nil
}
