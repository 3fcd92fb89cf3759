package proctest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// requestWait bounds one request of a test.
func requestWait() time.Duration {
	if WithRaceDetector() {
		return Timeout // such a server needs over ten seconds for 64 MiB of JSON
	}
	return 20 * time.Second
}

// http1 follows no redirects, so that a test sees the 307, and retries nothing.
var http1 = &http.Client{
	Timeout:       requestWait(),
	Transport:     &http.Transport{MaxIdleConnsPerHost: 128, IdleConnTimeout: 10 * time.Second},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// Answer is what a node answered.
type Answer struct {
	Status int
	Header http.Header
	Body   []byte
}

// Index returns the log index in the answer, 0 if there is none.
func (a *Answer) Index() uint64 {
	index, _ := strconv.ParseUint(a.Header.Get(wire.HeaderIndex), 10, 64)
	return index
}

// JSON decodes the body.
func (a *Answer) JSON(into any) error {
	if err := json.Unmarshal(a.Body, into); err != nil {
		return fmt.Errorf("%w in %.300s", err, a.Body)
	}
	return nil
}

// Problem decodes the body of an error.
func (a *Answer) Problem() wire.Problem {
	var p wire.Problem
	_ = json.Unmarshal(a.Body, &p)
	return p
}

// Metric finds a sample without labels in the answer to /metrics; -1 if it is
// not there.
func (a *Answer) Metric(name string) float64 {
	for line := range strings.Lines(string(a.Body)) {
		if text, ok := strings.CutPrefix(line, name+" "); ok {
			if value, err := strconv.ParseFloat(strings.TrimSpace(text), 64); err == nil {
				return value
			}
		}
	}
	return -1
}

// Metric reads a metric without labels of the node; -1 if it has none.
func (n *Node) Metric(name string) float64 {
	n.tb.Helper()
	return n.Must(http.StatusOK, http.MethodGet, "/metrics", nil, nil).Metric(name)
}

// Do sends one request. body may be nil, bytes, or a value to encode as JSON;
// header is names and values in turn. Any status is an answer; the error is one
// of the connection.
func (n *Node) Do(ctx context.Context, method, path string, body any, header ...string) (*Answer, error) {
	var reader io.Reader
	switch b := body.(type) {
	case nil:
	case []byte:
		reader = bytes.NewReader(b)
	default:
		encoded, err := json.Marshal(b)
		if err != nil {
			return nil, err
		}
		reader = bytes.NewReader(encoded)
	}
	request, err := http.NewRequestWithContext(ctx, method, n.URL+path, reader)
	if err != nil {
		return nil, err
	}
	if body != nil {
		request.Header.Set("Content-Type", wire.TypeJSON)
	}
	for i := 0; i+1 < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := n.cluster.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, err
	}
	return &Answer{response.StatusCode, response.Header, content}, nil
}

// Must sends a request that must get that status, and decodes the answer into
// into, if that is not nil. The request is retried while the node responds with
// no_leader, which means that nothing was applied.
func (n *Node) Must(status int, method, path string, body, into any, header ...string) *Answer {
	n.tb.Helper()
	answer, err := n.Do(context.Background(), method, path, body, header...)
	for end := time.Now().Add(Timeout); err == nil && answer.Status != status &&
		answer.Problem().Code == wire.CodeNoLeader && time.Now().Before(end); {
		time.Sleep(pollInterval)
		answer, err = n.Do(context.Background(), method, path, body, header...)
	}
	if err != nil {
		n.tb.Fatalf("%s %s at %s: %v", method, path, n.ID, err)
	}
	if answer.Status != status {
		n.tb.Fatalf("%s %s at %s: status %d, want %d: %.500s", method, path, n.ID, answer.Status, status, answer.Body)
	}
	if into != nil {
		if err := answer.JSON(into); err != nil {
			n.tb.Fatalf("%s %s at %s: %v", method, path, n.ID, err)
		}
	}
	return answer
}

// ready returns an error unless /readyz answers 200.
func (n *Node) ready() error {
	if !n.Running() {
		return errors.New(n.ID + " does not run")
	}
	answer, err := n.Do(context.Background(), http.MethodGet, "/readyz", nil)
	if err != nil {
		return err
	}
	if answer.Status != http.StatusOK {
		return fmt.Errorf("%s: status %d: %.300s", n.ID, answer.Status, answer.Body)
	}
	return nil
}

// roleWait bounds the question for a role; a node that is alive answers at once.
const roleWait = 300 * time.Millisecond

// Role returns the role that the node reports, "" if it does not answer.
func (n *Node) Role() string {
	ctx, cancel := context.WithTimeout(context.Background(), roleWait)
	defer cancel()
	answer, err := n.Do(ctx, http.MethodGet, "/readyz", nil)
	if err != nil {
		return ""
	}
	var ready wire.Ready
	_ = answer.JSON(&ready)
	return ready.Role
}

// WaitReady waits until the node can serve, and fails at once if it has ended.
func (n *Node) WaitReady() {
	n.tb.Helper()
	Eventually(n.tb, n.ID+" is ready", func() error {
		err := n.ready()
		if err != nil && !n.Running() {
			n.tb.Fatalf("proctest: %s ended before it was ready: %v", n.ID, n.Wait())
		}
		return err
	})
}

// Status is the cluster as this node sees it.
func (n *Node) Status() (*wire.Status, error) {
	answer, err := n.Do(context.Background(), http.MethodGet, "/v1/cluster/status", nil)
	if err != nil {
		return nil, err
	}
	if answer.Status != http.StatusOK {
		return nil, fmt.Errorf("%s: status %d: %.300s", n.ID, answer.Status, answer.Body)
	}
	status := new(wire.Status)
	return status, answer.JSON(status)
}

// Self returns the node's own entry in its status.
func (n *Node) Self() (wire.NodeStatus, error) {
	status, err := n.Status()
	if err != nil {
		return wire.NodeStatus{}, err
	}
	for _, node := range status.Nodes {
		if node.ID == n.ID {
			return node, nil
		}
	}
	return wire.NodeStatus{}, fmt.Errorf("%s is not in its own status", n.ID)
}

// WaitReady waits until every running node can serve.
func (c *Cluster) WaitReady() {
	c.tb.Helper()
	for _, n := range c.Nodes {
		if n.Running() {
			n.WaitReady()
		}
	}
}

// Leader waits for a running node that reports to be the leader.
func (c *Cluster) Leader() *Node {
	c.tb.Helper()
	return c.LeaderOf(c.Nodes)
}

// LeaderOf is Leader for the nodes of one shard.
func (c *Cluster) LeaderOf(nodes []*Node) *Node {
	c.tb.Helper()
	var leader *Node
	Eventually(c.tb, "there is a leader", func() error {
		leader = leaderAmong(nodes)
		if leader == nil {
			return errors.New("no running node says that it leads")
		}
		return nil
	})
	return leader
}

// leaderAmong asks each running node for its role. If two report to be the leader
// after an election, the one with the higher term is.
func leaderAmong(nodes []*Node) *Node {
	var leaders []*Node
	for _, n := range nodes {
		if n.Running() && n.Role() == "leader" {
			leaders = append(leaders, n)
		}
	}
	if len(leaders) < 2 {
		return append(leaders, nil)[0]
	}
	var (
		leader *Node
		term   uint64
	)
	for _, n := range leaders {
		// Use the Raft role. With several shards every node claims to be the leader, because it routes writes itself.
		if self, err := n.Self(); err == nil && self.Role == "leader" && self.Term >= term {
			leader = n
			term = self.Term
		}
	}
	return leader
}

// Followers are the running nodes that are not the leader.
func (c *Cluster) Followers() []*Node {
	c.tb.Helper()
	leader := c.Leader()
	var followers []*Node
	for _, n := range c.Nodes {
		if n != leader && n.Running() {
			followers = append(followers, n)
		}
	}
	return followers
}

// Others are the nodes of the cluster except one, running or not.
func (c *Cluster) Others(except *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == except })
}

// URLs returns the API addresses of the nodes.
func URLs(nodes []*Node) []string {
	var urls []string
	for _, n := range nodes {
		urls = append(urls, n.URL)
	}
	return urls
}

// WaitLog waits until the node has logged the text.
func (n *Node) WaitLog(text string) {
	n.tb.Helper()
	Eventually(n.tb, fmt.Sprintf("%s logs %q", n.ID, text), func() error {
		if !strings.Contains(n.Log(), text) {
			return errors.New("not in the log")
		}
		return nil
	})
}

// WaitApplied waits until the node has applied the index.
func (n *Node) WaitApplied(index uint64) {
	n.tb.Helper()
	Eventually(n.tb, fmt.Sprintf("%s has applied %d", n.ID, index), func() error {
		self, err := n.Self()
		if err == nil && self.AppliedIndex < index {
			err = fmt.Errorf("applied %d", self.AppliedIndex)
		}
		return err
	})
}
