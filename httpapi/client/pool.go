package client

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"sync"
)

// endpoint is one node. All fields but url are guarded by the pool's mutex.
type endpoint struct {
	// url is the base URL without a trailing slash.
	url string
	// node is the node's id, "" until known.
	node string
	// learned endpoints were discovered, not configured. They are used for writes to
	// the leader but not for reads.
	learned bool
	health
}

// pool tracks the known nodes and which one leads. Its methods do no I/O.
type pool struct {
	discover bool
	// secure is set if all configured endpoints use https. Then only https endpoints
	// are learned, so that the token is never sent in the clear.
	secure bool

	mu     sync.Mutex
	list   []*endpoint
	leader *endpoint
	next   int
}

func newPool(urls []string, discover bool) (*pool, error) {
	p := &pool{discover: discover, secure: true}
	for _, text := range urls {
		base, err := baseURL(text)
		if err != nil {
			return nil, err
		}
		if !strings.HasPrefix(base, "https:") {
			p.secure = false
		}
		if p.find(base) == nil {
			p.list = append(p.list, &endpoint{url: base})
		}
	}
	if len(p.list) == 0 {
		return nil, fmt.Errorf("client: no endpoints given")
	}
	if len(p.list) > maxEndpoints {
		return nil, fmt.Errorf("client: %d endpoints given, the limit is %d", len(p.list), maxEndpoints)
	}
	p.next = rand.N(len(p.list)) // so that clients don't all start with the same node
	return p, nil
}

// baseURL validates and normalises an endpoint.
func baseURL(text string) (string, error) {
	full := strings.TrimSpace(text)
	if full != "" && !strings.Contains(full, "://") {
		full = "http://" + full
	}
	u, err := url.Parse(full)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" ||
		u.RawQuery != "" || u.Fragment != "" || u.User != nil {
		return "", fmt.Errorf("client: endpoint %q is not a base URL like http://10.0.0.1:8001", text)
	}
	return strings.TrimRight(full, "/"), nil
}

// find returns the endpoint with the URL, or nil.
func (p *pool) find(base string) *endpoint {
	for _, e := range p.list {
		if e.url == base {
			return e
		}
	}
	return nil
}

// pinned returns the endpoint with the URL, which need not be in the pool.
func (p *pool) pinned(text string) (*endpoint, error) {
	base, err := baseURL(text)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.find(base); e != nil {
		return e, nil
	}
	return &endpoint{url: base}, nil
}

// identify records the node id that a response of the endpoint has named.
func (p *pool) identify(e *endpoint, node string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if node != "" {
		e.node = node
	}
}

// notLeader records that the endpoint is not the leader.
func (p *pool) notLeader(e *endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leader == e {
		p.leader = nil
	}
}

// leads records that the endpoint is the leader.
func (p *pool) leads(e *endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.find(e.url) == e {
		p.leader = e
	}
}

// leaderIs records the leader's id. It returns false if that node's address is
// unknown.
func (p *pool) leaderIs(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.list {
		if node != "" && e.node == node {
			p.leader = e
			return true
		}
	}
	return false
}

// hint records the leader's address as reported by a node. It returns its endpoint, or nil
// if the address can't be used: it is new, and discovery is off or the limits forbid it.
func (p *pool) hint(text string) *endpoint {
	base, err := baseURL(text)
	if text == "" || err != nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.find(base)
	if e == nil {
		if !p.discover || p.secure && !strings.HasPrefix(base, "https:") || len(p.list) >= maxEndpoints {
			return nil
		}
		e = &endpoint{url: base, learned: true}
		p.list = append(p.list, e)
	}
	p.leader = e
	return e
}

func (p *pool) urls() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := make([]string, len(p.list))
	for i, e := range p.list {
		out[i] = e.url
	}
	return out
}

func (p *pool) leaderURL() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leader == nil {
		return ""
	}
	return p.leader.url
}
