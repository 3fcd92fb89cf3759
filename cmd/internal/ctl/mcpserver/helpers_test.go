package mcpserver_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
	"go.uber.org/goleak"

	"github.com/snipdb/snipdb/cmd/internal/ctl/mcpserver"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// memoryTest is a test with a collection of its own. The nodes and the servers run in the test's process.
type memoryTest struct {
	t          *testing.T
	node       string // the URL of a node
	base       string // the URL that the servers use: the node's or a proxy's
	token      string // the token that the servers and the method request send; may be ""
	collection string
}

// newMemoryTest starts a node.
func newMemoryTest(t *testing.T) memoryTest {
	node := nodetest.Serve(t)
	return memoryTest{t: t, node: node, base: node, collection: "memory"}
}

// addShard starts a second shard, and waits until it has half of the slots.
func (m memoryTest) addShard() {
	nodetest.Serve(m.t, "--node-id", "b1", "--shard", "b", "--bootstrap-expect", "1", "--join", m.node)
	proctest.Eventually(m.t, "the new shard has its slots", func() error {
		var status wire.Status
		m.request(http.StatusOK, http.MethodGet, "/v1/cluster/status", nil, &status)
		isMoving := func(s wire.ShardStatus) bool { return s.Slots == 0 || s.Arriving+s.Leaving > 0 }
		if len(status.Shards) != 2 || slices.ContainsFunc(status.Shards, isMoving) {
			return fmt.Errorf("%+v", status.Shards)
		}
		return nil
	})
}

// subtest runs a test with a collection of the same name.
func (m memoryTest) subtest(name string, test func(memoryTest)) {
	m.t.Run(name, func(t *testing.T) { test(memoryTest{t: t, node: m.node, base: m.node, collection: name}) })
}

// withAgentsToken returns the test with a new token, with which agent/ID may write.
func (m memoryTest) withAgentsToken(admin, id string) memoryTest {
	m.token = nodetest.NewToken(m.t, m.node, admin, "write", id)
	return m
}

func (m memoryTest) newClient() *client.Client {
	cl, err := client.New([]string{m.base}, client.Options{Token: m.token, OnWarning: func(string) {}})
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { cl.Close() })
	return cl
}

// serve runs a server until the test ends.
func (m memoryTest) serve(server func(context.Context) error) {
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server(m.t.Context()); err != nil {
			m.t.Errorf("the server has ended with %v", err)
		}
	})
	m.t.Cleanup(serving.Wait)
}

// An option does what a flag of snipctl mcp does.
type option func(*mcpserver.Options)

func ownedBy(agentID string) option {
	return func(o *mcpserver.Options) { o.Owner = &wire.Owner{Type: "agent", ID: agentID} }
}

func idsPerOwner(o *mcpserver.Options) { o.IDs = wire.IDsPerOwner }

func readOnly(o *mcpserver.Options) { o.ReadOnly = true }

// agent starts a server for the collection, and connects to it through a pipe.
func (m memoryTest) agent(options ...option) *agent {
	o := mcpserver.Options{Collection: m.collection}
	for _, set := range options {
		set(&o)
	}
	cl := m.newClient()
	agentEnd, serverEnd := net.Pipe()
	m.serve(func(ctx context.Context) error {
		defer serverEnd.Close()
		return mcpserver.ServeStdio(ctx, cl, o, serverEnd, serverEnd)
	})
	return newAgent(m.t, &mcp.IOTransport{Reader: agentEnd, Writer: agentEnd})
}

// listen starts an HTTP server for the collection, and returns its URL.
func (m memoryTest) listen() string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		m.t.Fatal(err)
	}
	cl := m.newClient()
	m.serve(func(ctx context.Context) error {
		return mcpserver.ServeHTTP(ctx, cl, mcpserver.Options{Collection: m.collection}, listener)
	})
	return "http://" + listener.Addr().String() + "/mcp"
}

// request sends JSON to the node, and checks the status. in and out may be nil.
func (m memoryTest) request(status int, method, path string, in, out any, header ...string) {
	m.t.Helper()
	var body []byte
	if in != nil {
		body, _ = json.Marshal(in) // the tests' values always encode
	}
	if m.token != "" {
		header = append(header, "Authorization", "Bearer "+m.token)
	}
	got, response := nodetest.Send(m.t, method, m.node+path, string(body), header...)
	if got != status {
		m.t.Fatalf("%s %s: status %d, want %d: %.500s", method, path, got, status, response)
	}
	if out != nil {
		if err := json.Unmarshal(response, out); err != nil {
			m.t.Fatal(err)
		}
	}
}

// create creates the collection.
func (m memoryTest) create(settings toolInput) {
	m.t.Helper()
	m.request(http.StatusCreated, http.MethodPut, m.path(""), settings, nil)
}

func (m memoryTest) path(rest string) string { return "/v1/collections/" + m.collection + rest }
