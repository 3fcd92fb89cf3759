package httpapi

import (
	"context"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
)

// MeterPeerReads returns the function that bounds the memory of the reads which a node serves for other shards. It
// calls read with a snippet.Meter, again if that had to wait, and keeps the memory until ctx ends. The options are
// those of the node's Server, of which only those about memory matter.
//
// These reads have a pool of their own. With that of the node's clients, two nodes could each hold the memory for which
// the other's read waits.
func MeterPeerReads(o Options) func(ctx context.Context, read func(context.Context) error) error {
	s := newSettings(o)
	return budget.NewRowPool(budget.RowOptions{
		Shared:  s.requestMemory() / 2,
		Copies:  2, // the response, and the connection's buffer
		MaxWait: s.MaxTimeout,
		HasRoom: s.HasMemory,
	}).Serve
}

// writeBody writes a part of the response. If the request has the overdraft for rows, other large reads may be waiting
// for its client, who must then take a contentPiece in each settings.MaxStall.
func (c *call) writeBody(out io.Writer, content []byte) error {
	if !c.rows.Overdrawn() {
		_, err := out.Write(content)
		return err
	}
	for piece := range slices.Chunk(content, contentPiece) {
		if err := c.writeUnlessStalled(out, piece); err != nil {
			return err
		}
	}
	return nil
}

func (c *call) writeUnlessStalled(out io.Writer, piece []byte) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	writing, done := context.WithCancel(context.Background()) // a response may outlast the request's context
	defer done()
	watcher.Go(func() {
		for contract.Pause(writing, c.s.opts.MaxStall) {
			if c.s.rowPool.Waiting() > 0 {
				_ = http.NewResponseController(c.g.Writer).SetWriteDeadline(time.Now())
				return
			}
		}
	})
	_, err := out.Write(piece)
	return err
}
