package loghold

import (
	"io"
	"sync/atomic"
	"time"
)

// catchUpTime is how long the log is kept for a follower after it has installed a snapshot. If the install took longer
// than catchUpTime, the log is kept afterwards for as long as the install took.
const catchUpTime = time.Minute

// sentSnapshot is the reader of a snapshot that is being sent to a follower. Raft closes it when the install has
// succeeded or failed.
type sentSnapshot struct {
	io.ReadCloser
	hold  *Hold
	pin   *pin
	begun time.Time
	read  atomic.Bool
}

// Sending wraps the reader of a snapshot, and keeps the log from the snapshot's index until some time after it is
// closed. Otherwise, under load, the log would be gone when a large snapshot is installed, and the follower would get
// snapshots for ever.
func (h *Hold) Sending(index uint64, snapshot io.ReadCloser) io.ReadCloser {
	sent := &sentSnapshot{ReadCloser: snapshot, hold: h, pin: &pin{index: index}, begun: time.Now()}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.removeExpiredPins() // transfers may fail again and again between two truncations
	h.pins[sent.pin] = true
	return sent
}

func (s *sentSnapshot) Read(p []byte) (int, error) {
	s.read.Store(true)
	return s.ReadCloser.Read(p)
}

func (s *sentSnapshot) Close() error {
	s.hold.mu.Lock()
	s.pin.until = time.Now().Add(max(catchUpTime, time.Since(s.begun)))
	if !s.read.Load() { // the follower is down
		delete(s.hold.pins, s.pin)
	}
	s.hold.mu.Unlock()
	return s.ReadCloser.Close()
}
