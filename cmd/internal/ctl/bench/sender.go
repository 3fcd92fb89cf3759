package bench

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// sender sends writes that were encoded before the load began, over one connection per worker. It needs much
// less CPU than httpapi/client. That matters if the nodes run on the same machine, most of all while they
// only refuse writes.
type sender struct {
	conns []senderConn // of the workers
	path  string       // in front of a document's id
	kinds []writeKind
	keys  int64
	// run is part of every idempotency key, and so is the number of the write. No two phases may use the same
	// number: the second write would not be applied.
	run     string
	numbers atomic.Int64
	timeout time.Duration
	// find returns the address of the leader; "" if there is none.
	find func(ctx context.Context) string

	mu     sync.Mutex // guards what follows
	leader string     // the last known
	looked time.Time  // the last call of find
}

// writeKind is one route with its bodies. The kinds take turns: write n is number m = n / len(kinds) of its
// kind, and writes document (m + shift) % keys.
type writeKind struct {
	suffix string // of the path, after the document's id
	bodies [][]byte
	shift  int64
}

// senderConn is the connection of one worker.
type senderConn struct {
	conn net.Conn // nil: none
	in   *bufio.Reader
	out  bytes.Buffer
}

const (
	senderVariants = 64                     // different bodies of each kind
	findEvery      = 200 * time.Millisecond // how often to look for the leader, for which all workers wait
	keyFormat      = "key-%08d"             // ids of documents
)

// refusal is the error of an overloaded node.
type refusal struct {
	name       string // status, code and reason
	retryAfter bool
}

func (r *refusal) Error() string { return r.name }

// address returns where to connect to. If no leader is found, the last known one is kept.
func (s *sender) address(ctx context.Context) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.looked) > findEvery {
		if found := s.find(ctx); found != "" {
			s.leader = found
		}
		s.looked = time.Now()
	}
	if s.leader == "" {
		return "", errors.New("bench: found no node to write to")
	}
	return s.leader, nil
}

// put sends the next write and reads the answer.
func (s *sender) put(ctx context.Context, worker int) error {
	c := &s.conns[worker]
	keep, err := s.exchange(ctx, c, s.numbers.Add(1)-1)
	if !keep && c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
	return err
}

// exchange sends write number n. keep reports whether the connection can be used again.
func (s *sender) exchange(ctx context.Context, c *senderConn, n int64) (keep bool, err error) {
	if c.conn == nil {
		if err := s.dial(ctx, c); err != nil {
			return false, err
		}
	}
	if err := c.conn.SetDeadline(time.Now().Add(s.timeout)); err != nil {
		return false, err
	}
	kind, m := &s.kinds[n%int64(len(s.kinds))], n/int64(len(s.kinds))
	body := kind.bodies[m%int64(len(kind.bodies))]
	c.out.Reset()
	fmt.Fprintf(&c.out, "PUT %s"+keyFormat+"%s HTTP/1.1\r\nHost: %s\r\nContent-Type: %s\r\n%s: %s-%d\r\n%s: %v\r\n"+
		"Content-Length: %d\r\n\r\n",
		s.path, (m+kind.shift)%s.keys, kind.suffix, c.conn.RemoteAddr(), wire.TypeJSON,
		wire.HeaderIdempotencyKey, s.run, n, wire.HeaderTimeout, s.timeout-s.timeout/20, len(body))
	c.out.Write(body)
	if _, err := c.conn.Write(c.out.Bytes()); err != nil {
		return false, err
	}
	response, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	if response.StatusCode < http.StatusMultipleChoices {
		_, err := io.Copy(io.Discard, response.Body)
		return err == nil && !response.Close, err
	}
	var problem wire.Problem
	if err := json.NewDecoder(response.Body).Decode(&problem); err != nil {
		return false, err
	}
	name := refusalName(response.StatusCode, &problem)
	if response.StatusCode != http.StatusServiceUnavailable && response.StatusCode != http.StatusTooManyRequests {
		return !response.Close, errors.New(name)
	}
	after := response.Header.Get("Retry-After")
	// After not_leader, no_leader or not_ready, look for the leader again.
	return !response.Close && problem.Code == wire.CodeOverloaded, &refusal{name, after != "" && after != "0"}
}

func (s *sender) dial(ctx context.Context, c *senderConn) error {
	address, err := s.address(ctx)
	if err != nil {
		return err
	}
	d := net.Dialer{Timeout: s.timeout}
	if c.conn, err = d.DialContext(ctx, "tcp", address); err == nil {
		c.in = bufio.NewReaderSize(c.conn, 4<<10) // answers are small
	}
	return err
}

// leaderOf returns the function that finds the leader's address.
func leaderOf(cl *client.Client) func(context.Context) string {
	return func(ctx context.Context) string {
		list, _, err := cl.Members(ctx)
		if err != nil {
			return ""
		}
		for _, m := range list.Items {
			if u, err := url.Parse(m.HTTPAddr); err == nil && m.Leader {
				return u.Host
			}
		}
		return ""
	}
}
