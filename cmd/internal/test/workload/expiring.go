package workload

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// collExpiring has documents that expire at expireAfter from their creation.
	collExpiring = "expiring"
	expireAfter  = time.Second
	// expireWait is how long after the run the leader may take to delete the last ones.
	expireWait = 30 * time.Second
)

// expire creates a document that expires soon. At the end none is left.
func (w *worker) expire() {
	in := documentOf(w.token())
	in.ExpiresAt = &wire.Time{Time: time.Now().Add(expireAfter)}
	ctx, cancel := w.callContext(plainWait)
	defer cancel()
	_, _, err := w.session.CreateDocument(ctx, collExpiring, in,
		client.WithoutIdempotencyKey(), client.OnEndpoint(w.endpoint()))
	if err == nil {
		w.load.expiring.Add(1)
	}
}

// checkExpired waits until each node has deleted the documents that expired.
func (w *Workload) checkExpired(v *Verdict, nodes []*proctest.Node) {
	if w.expiring.Load() == 0 {
		return
	}
	var left Violations
	for _, n := range nodes {
		if err := w.awaitExpired(n); err != nil {
			left.Add("expiry", collExpiring, "%s still has expired documents: %v", n.ID, err)
		}
	}
	v.add("documents that expired", int(w.expiring.Load()), 0.05, left)
}

func (w *Workload) awaitExpired(n *proctest.Node) error {
	ctx, cancel := context.WithTimeout(context.Background(), expireWait)
	defer cancel()
	for {
		c, _, err := w.Admin.GetCollection(ctx, collExpiring,
			client.OnEndpoint(n.URL), client.WithConsistency(client.Local()))
		if err != nil {
			return err
		}
		if c.Documents == 0 {
			return nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
