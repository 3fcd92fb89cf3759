package peers

import (
	"context"
	"testing"
)

func TestACancellationThatCrossesTheResponseAbandonsTheRequest(t *testing.T) {
	requests := make(chan Request, 1)
	b, _, mux := startMultiplexers(t, muxHandlers{"keep": func(ctx context.Context, _ []byte) ([]byte, error) {
		requests <- RequestOf(ctx)
		return nil, nil
	}})
	call := func() Request {
		_, err := mux.Call(t.Context(), b.Addr(), "n2", "keep", nil)
		must(t, err)
		return <-requests
	}
	received := call()
	crossed := call()
	// This is what a caller sends whose context ends while the response is on its way.
	conn, err := mux.peer(b.Addr(), "n2").connected(t.Context())
	must(t, err)
	conn.out.send(crossed.id, frameCancel)
	call() // frames are read in order, so the cancellation has arrived now
	if received.Abandoned() || !crossed.Abandoned() {
		t.Errorf("abandoned: the received request %v, the cancelled one %v", received.Abandoned(), crossed.Abandoned())
	}
}

func TestAConnectionRemembersOnlyRecentCancellations(t *testing.T) {
	conn := &servedConn{}
	const last = 2 * rememberedCancels
	for id := range uint64(last + 1) {
		conn.noteCancel(id)
	}
	for id, want := range map[uint64]bool{0: false, last - rememberedCancels: true, last: true, last + 1: false} {
		if got := (Request{conn, id}).Abandoned(); got != want {
			t.Errorf("request %d is abandoned: %v", id, got)
		}
	}
}
