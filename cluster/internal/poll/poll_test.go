package poll

import (
	"context"
	"errors"
	"net/http/httptrace"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyAFarNodeGetsTimeToConnect(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name     string
		connects time.Duration
		err      error
		want     time.Duration
	}{
		{"near and frozen", ms, nil, 703 * ms},
		{"far", 300 * ms, nil, 1600 * ms},
		{"far and stopped", 300 * ms, errors.New("refused"), 700 * ms},
		{"vanished", time.Hour, nil, 700 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			ctx, cancel := WithTimeout(t.Context(), 700*ms)
			defer cancel()
			connect := time.AfterFunc(c.connects, func() { httptrace.ContextClientTrace(ctx).ConnectDone("tcp", "", c.err) })
			defer connect.Stop()
			<-ctx.Done()
			if took := time.Since(start); took != c.want || !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
				t.Errorf("%s: %v after %v, want a timeout after %v", c.name, context.Cause(ctx), took, c.want)
			}
		})
	}
}
