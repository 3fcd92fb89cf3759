package cluster

import (
	"net"
	"sync"
	"time"
)

// Each heartbeat shrinks the longest recorded gap by 1/gapDecay. With the default timeout, that halves a long gap in 40
// seconds.
const gapDecay = 256

// leaderSilence measures for how long a follower has had no request from its leader, and holds its verdict that the
// leader is lost.
//
// The library's LastContact won't do. It stands still while Raft's main loop waits for the disk, so followers with
// slow disks would all blame their leader at the same moment.
type leaderSilence struct {
	// streamClosed gets a value when another node has closed a Raft connection to this one.
	streamClosed chan struct{}

	mu       sync.Mutex // guards the fields below
	since    time.Time
	deaf     bool   // whether the inbox waits for Raft, and so can't receive anything
	hungUp   bool   // whether a connection was closed after the leader's last request
	requests uint64 // counts the leader's requests
	loss     *candidacy

	// heartbeatAt is when the last heartbeat arrived, and heartbeatTerm is its term.
	heartbeatAt   time.Time
	heartbeatTerm uint64
	// longestGap is a decaying maximum of the gaps between heartbeats. It outlasts a term, because a slow link or a
	// busy machine does.
	longestGap time.Duration
}

// silenceReading is the state of a leaderSilence at one moment.
type silenceReading struct {
	length     time.Duration
	longestGap time.Duration
	hungUp     bool
	requests   uint64
}

func (s *leaderSilence) read() silenceReading {
	s.mu.Lock()
	defer s.mu.Unlock()
	reading := silenceReading{longestGap: s.longestGap, hungUp: s.hungUp, requests: s.requests}
	if !s.deaf {
		reading.length = time.Since(s.since)
	}
	return reading
}

// noteHeartbeat measures the gap since the previous heartbeat. Other requests don't count, because they hide the gaps
// only for as long as clients write. A gap counts as at most maxGap, so that a long outage is forgotten soon.
func (s *leaderSilence) noteHeartbeat(term uint64, now time.Time, maxGap time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if term == s.heartbeatTerm { // the time between two leaders says nothing about either
		s.longestGap = max(min(now.Sub(s.heartbeatAt), maxGap), s.longestGap-s.longestGap/gapDecay)
	}
	s.heartbeatAt = now
	s.heartbeatTerm = term
}

// heard notes a request from the leader of a term. A loss of an earlier term's leader stays on record.
func (s *leaderSilence) heard(term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Now()
	s.hungUp = false
	s.requests++
	if s.loss != nil && s.loss.Term == term {
		s.loss = nil
	}
}

// setDeaf notes that the inbox begins or ends to wait for Raft. Only the time after that counts as silence.
func (s *leaderSilence) setDeaf(deaf bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deaf = deaf
	s.since = time.Now()
}

func (s *leaderSilence) setHungUp(hungUp bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hungUp = hungUp
}

// noteLoss records that the leader is lost, and returns true. It does neither if the leader has sent a request since
// the reading.
func (s *leaderSilence) noteLoss(reading silenceReading, own *candidacy) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests != reading.requests {
		return false
	}
	s.loss = own
	return true
}

// lastLoss returns this node's candidacy after the last leader that it has lost, or nil.
func (s *leaderSilence) lastLoss() *candidacy {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.loss
}

// lossIn returns this node's candidacy if it has lost the leader of a term, and otherwise nil.
func (s *leaderSilence) lossIn(term uint64) *candidacy {
	if loss := s.lastLoss(); loss != nil && loss.Term == term {
		return loss
	}
	return nil
}

// watch returns a listener whose connections report their end. The operating system closes the connections of a killed
// leader at once, so its followers needn't wait for a missing heartbeat.
func (s *leaderSilence) watch(l net.Listener) net.Listener { return watchedListener{l, s} }

type watchedListener struct {
	net.Listener
	silence *leaderSilence
}

func (l watchedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return watchedConn{c, l.silence}, nil
}

type watchedConn struct {
	net.Conn
	silence *leaderSilence
}

// Close is called by Raft's transport when it has answered the connection's last request, and can't read another.
func (c watchedConn) Close() error {
	c.silence.setHungUp(true)
	select {
	case c.silence.streamClosed <- struct{}{}:
	default:
	}
	return c.Conn.Close()
}
