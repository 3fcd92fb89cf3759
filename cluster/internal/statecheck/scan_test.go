package statecheck

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/cluster/status"
)

func TestAScanSaysHowItEnded(t *testing.T) {
	for _, c := range []struct {
		want   string
		result status.Verification
		err    error
	}{
		{status.VerifyOK, status.Verification{Rows: 3}, nil},
		{status.VerifyFailed, status.Verification{Rows: 3, Problems: []string{"a row"}}, nil},
		{status.VerifyStopped, status.Verification{}, errors.New("the disk is gone")},
	} {
		verify := func(_ context.Context, _ int64, progress func(rows, bytes int64)) (status.Verification, error) {
			progress(3, 0)
			return c.result, c.err
		}
		s := NewScan(verify, time.Now, slog.New(slog.DiscardHandler), prometheus.NewRegistry())
		if v := s.Newest(); v.Status != status.VerifyNone || v.Started != nil {
			t.Errorf("before the first scan: %+v", v)
		}
		var run func()
		if !s.Start(t.Context(), func(f func()) { run = f }, 0) || s.Start(t.Context(), nil, 0) {
			t.Error("not exactly one scan was started")
		}
		if v := s.Newest(); v.Status != status.VerifyRunning || v.Started == nil || v.Ended != nil {
			t.Errorf("while it runs: %+v", v)
		}
		run()
		if v := s.Newest(); v.Status != c.want || v.Rows != 3 || v.Started == nil || v.Ended == nil {
			t.Errorf("at the end: %+v, want %s", v, c.want)
		}
	}
}
