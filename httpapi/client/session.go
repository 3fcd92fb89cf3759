package client

import (
	"fmt"
	"net/http"
	"strconv"
	"sync"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Session is a Client that guarantees read-your-writes and monotonic reads on any node, even if Options.Consistency
// asks for less than Linearizable: each read sees at least what earlier calls of the session wrote or saw. It is safe
// for concurrent use and need not be closed.
//
// A session belongs to the cluster that answers first. If a response comes from a
// different cluster, the call fails with an error matching IsWrongCluster, even if it
// was applied there, and the session is reset.
type Session struct {
	*Client
}

// NewSession starts a session.
func (c *Client) NewSession() *Session {
	return &Session{Client: &Client{core: c.core, session: &sessionState{}}}
}

// Index is the highest index that the session has seen.
func (s *Session) Index() uint64 { _, index := s.session.get(); return index }

// Cluster is the id of the session's cluster, empty before the first response.
func (s *Session) Cluster() string { cluster, _ := s.session.get(); return cluster }

// Close does nothing. The underlying Client stays open.
func (s *Session) Close() {}

// defaultConsistency returns the consistency of a read that names none.
func (c *Client) defaultConsistency() Consistency {
	want := c.core.opts.Consistency
	mayGoBack := want.Level == LevelLocal || want.Level == LevelBounded
	if mayGoBack && !c.session.ownWrites {
		return AtIndex(0)
	}
	return want
}

// sessionState tracks what the calls of a Session, or of a plain Client, have seen.
type sessionState struct {
	// ownWrites is set for a plain Client: it tracks only writes and accepts a change
	// of cluster.
	ownWrites bool

	mu      sync.Mutex
	cluster string
	index   uint64 // the highest seen
}

func (s *sessionState) get() (cluster string, index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cluster, s.index
}

func (s *sessionState) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster, s.index = "", 0
}

// observe updates the session from a response, successful or not. It returns an error
// if the response came from a different cluster.
func (s *sessionState) observe(write bool, status int, h http.Header) error {
	switch {
	case s.ownWrites && !write:
		return nil
	case status >= 200 && status < 300:
	case status == http.StatusNotFound, status == http.StatusConflict, status == http.StatusPreconditionFailed,
		status == http.StatusUnprocessableEntity:
		// Refusals reveal the state too: after "not found", the session must not see
		// the document again on a node that lags behind.
	default:
		return nil
	}
	cluster := h.Get(wire.HeaderCluster)
	index, err := strconv.ParseUint(h.Get(wire.HeaderIndex), 10, 64)
	if err != nil || cluster == "" {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cluster != "" && s.cluster != cluster {
		was := s.cluster
		s.cluster, s.index = "", 0
		if s.ownWrites {
			s.cluster, s.index = cluster, index
			return nil
		}
		return fmt.Errorf("response from cluster %q, but the session belongs to %q; it has been reset", cluster, was)
	}
	s.cluster, s.index = cluster, max(s.index, index)
	return nil
}
