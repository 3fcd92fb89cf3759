package statecheck

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/snipdb/snipdb/cluster/jsontype"
	"github.com/snipdb/snipdb/cluster/status"
)

// VerifyState reads the whole state, computes its hash, and reports progress now and then.
// bytesPerSecond bounds its rate; 0: no bound.
type VerifyState func(ctx context.Context, bytesPerSecond int64,
	progress func(rows, bytes int64)) (status.Verification, error)

// Scan runs full scans of the state, one at a time. A bad result doesn't stop the node: a bug in
// the hash would be the same on every node, and one command must not be able to stop them all.
type Scan struct {
	verify VerifyState
	now    func() time.Time
	log    *slog.Logger

	mu     sync.Mutex // guards what follows; a leaf
	newest status.Verification
	cancel context.CancelFunc // stops the scan that runs
}

// NewScan returns a Scan that has not run yet.
func NewScan(verify VerifyState, now func() time.Time, log *slog.Logger, registerer prometheus.Registerer) *Scan {
	s := &Scan{verify: verify, now: now, log: log, newest: status.Verification{Status: status.VerifyNone}}
	promauto.With(registerer).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "snipdb_cluster_state_verify_problems",
		Help: "What the newest full scan found wrong with this node's state; 0 also if there was none.",
	}, func() float64 { return float64(len(s.Newest().Problems)) })
	return s
}

// Start starts a scan with spawn, unless one runs. It ends with the context.
func (s *Scan) Start(ctx context.Context, spawn func(func()), bytesPerSecond int64) (started bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest.Status == status.VerifyRunning {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	s.cancel = cancel
	s.newest = status.Verification{Status: status.VerifyRunning, Started: &jsontype.Time{Time: s.now()}}
	spawn(func() {
		defer cancel()
		s.run(ctx, bytesPerSecond)
	})
	return true
}

func (s *Scan) run(ctx context.Context, bytesPerSecond int64) {
	result, err := s.verify(ctx, bytesPerSecond, func(rows, bytes int64) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.newest.Rows, s.newest.Bytes = rows, bytes
	})
	s.mu.Lock()
	result.Started = s.newest.Started
	result.Ended = &jsontype.Time{Time: s.now()}
	result.Status = status.VerifyOK
	if err != nil {
		result.Status = status.VerifyStopped
		result.Rows, result.Bytes, result.Error = s.newest.Rows, s.newest.Bytes, err.Error()
	} else if len(result.Problems) > 0 {
		result.Status = status.VerifyFailed
	}
	s.newest = result
	s.mu.Unlock()
	switch result.Status {
	case status.VerifyStopped:
		s.log.Warn("the verification of the state did not finish", "rows", result.Rows, "error", err)
	case status.VerifyFailed:
		s.log.Error("the verification found that this node's data is not what was written; if the other nodes "+
			"pass theirs, empty this one's directory and let it join again", "problems", result.Problems)
	default:
		s.log.Info("the state is verified", "index", result.Index, "rows", result.Rows, "bytes", result.Bytes,
			"dur_ms", result.Ended.Sub(result.Started.Time).Milliseconds())
	}
}

// Newest returns the state or the result of the newest scan.
func (s *Scan) Newest() status.Verification {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

// Stop ends the scan that runs, if one does.
func (s *Scan) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cancel != nil {
		s.cancel()
	}
}
