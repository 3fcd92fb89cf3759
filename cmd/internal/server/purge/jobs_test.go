package purge

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestALongStepLogsWhatItWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		r := &Runner{log: slog.New(slog.NewTextHandler(&log, nil))}
		stop := r.reportProgress(t.Context(), func() string { return "waiting for an export" })
		time.Sleep(2*reportInterval + time.Second)
		stop()
		time.Sleep(reportInterval)
		if reports := strings.Count(log.String(), "waiting for an export"); reports != 2 {
			t.Errorf("a step of two intervals has logged:\n%s", &log)
		}
	})
}
