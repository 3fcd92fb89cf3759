package probe

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestProbesThatHangAreBoundedAndHoldUpNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		var started atomic.Int64
		hung := Probe{Name: BackupStore, Run: func(context.Context) (string, error) {
			started.Add(1)
			<-release
			return "", nil
		}}
		quick := Probe{Name: Setting, Run: func(context.Context) (string, error) { return "1h", nil }}
		var r Runner
		r.Run(t.Context(), slices.Repeat([]Probe{hung}, maxRunning))
		got := r.Run(t.Context(), []Probe{hung, quick})
		if !got[0].TimedOut || got[1].Value != "1h" || started.Load() != maxRunning {
			t.Errorf("got %+v, with %d probes running", got, started.Load())
		}
	})
}
