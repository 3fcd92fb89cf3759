package embedding

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// quietPeriod is how long a wait sees no progress before it asks the leaders why.
	quietPeriod = time.Second
	// MaxStall is how long a wait sees no progress before it gives up. Model servers' rate limits last a minute.
	MaxStall = 90 * time.Second
)

// ErrNoEmbedder is the error of a wait for vectors that nothing is going to compute.
var ErrNoEmbedder = errors.New("the collection has no embedder")

// Backlog is what a collection's embedder has left to do.
type Backlog struct {
	wire.Embedding
	// snippets is how many the collection has; 0 if the token may not know.
	snippets uint64
	// ofOwner is set if only the snippets of the token's owner are counted.
	ofOwner bool
}

func (b *Backlog) String() string {
	text := fmt.Sprintf("%d snippets have no vector yet", b.Pending)
	if b.snippets > 0 {
		text = fmt.Sprintf("%d of %d snippets have no vector yet", b.Pending, b.snippets)
	}
	if b.Change != nil {
		text = "the model is changing: " + DescribeChange(b.Change, b.snippets)
	}
	if b.Error != "" {
		text += ": " + display.Clean(b.Error)
	}
	return text
}

// ReadBacklog returns the backlog of a collection, or ErrNoEmbedder.
func ReadBacklog(ctx context.Context, cl *client.Client, collection string) (*Backlog, error) {
	c, _, err := cl.GetCollection(ctx, collection, remote.Linearizable)
	switch {
	case remote.IsForbidden(err):
		return readOwnersBacklog(ctx, cl, collection)
	case err != nil:
		return nil, err
	}
	// Without an embedder, the wait is over only if the client has sent a vector with each snippet.
	complete := c.Embedded > 0 && c.Embedded >= c.Snippets
	switch {
	case c.Embedder == "" && !complete:
		return nil, ErrNoEmbedder
	case c.Embedding == nil: // the client has sent all vectors
		return &Backlog{}, nil
	}
	return &Backlog{Embedding: *c.Embedding, snippets: c.Snippets}, nil
}

// readOwnersBacklog is ReadBacklog for a token for one owner, which may not read a collection. It gets the settings
// from a PUT that changes nothing, and a search by any vector counts the owner's snippets that have none.
func readOwnersBacklog(ctx context.Context, cl *client.Client, collection string) (*Backlog, error) {
	c, _, err := cl.PutCollection(ctx, collection, wire.CollectionInput{}, client.NoCreateCollection())
	switch {
	case remote.IsForbidden(err):
		return nil, fmt.Errorf(
			"%w; to wait, a token must reach the collection, and one for an owner needs the role write", err)
	case err != nil:
		return nil, err
	case c.Embedder == "" && c.Dimension == 0:
		return nil, ErrNoEmbedder
	}
	probe := wire.SearchInput{Vector: make(wire.Floats, max(c.Dimension, 1)), Limit: new(1)}
	probe.Vector[0] = 1
	found, _, err := cl.Search(ctx, collection, probe, remote.Linearizable)
	switch {
	case err != nil:
		return nil, err
	case c.Embedder == "" && found.Unembedded > 0:
		return nil, ErrNoEmbedder
	}
	return &Backlog{Pending: found.Unembedded, ofOwner: true}, nil
}

// addLeaders adds what only the leaders know: how many texts the embedder has refused, and its error.
func addLeaders(ctx context.Context, s *cli.Session, collection string, b *Backlog) {
	views := s.Survey(ctx)
	status, err := survey.Merge(views)
	if err != nil {
		return
	}
	for _, e := range Pending(ctx, s, views, status) {
		if e.Collection == collection {
			b.Refused = e.Refused
			b.Error = e.Error
		}
	}
}

// Await waits until each snippet of a collection has a vector, or was refused by the embedder. It gives up when
// the backlog has not changed for stall. It returns ErrNoEmbedder if there is nothing to wait for.
func Await(
	ctx context.Context, s *cli.Session, cl *client.Client, collection string, stall time.Duration, quiet bool,
) error {
	first, err := ReadBacklog(ctx, cl, collection)
	if err != nil {
		return err
	}
	if first.Pending == 0 {
		return nil
	}
	var shown atomic.Pointer[Backlog]
	shown.Store(first)
	stop := func() {}
	if !quiet {
		stop = s.Live(func(elapsed time.Duration) string { return progressLine(first, shown.Load(), elapsed) })
	}
	err = followBacklog(ctx, s, cl, collection, stall, &shown)
	stop()
	switch last := shown.Load(); {
	case err != nil:
		return fmt.Errorf("%s; %w", last, err)
	case last.Pending > 0:
		fmt.Fprintf(s.Stderr, "warning: %d snippets get no vector, so only their words are found: %s\n",
			last.Pending, display.Clean(cmp.Or(last.Error, "they are blank")))
	}
	return nil
}

// followBacklog keeps latest up to date until the wait is over.
func followBacklog(
	ctx context.Context, s *cli.Session, cl *client.Client, collection string, stall time.Duration,
	latest *atomic.Pointer[Backlog],
) error {
	read := ReadBacklog
	if latest.Load().ofOwner { // each forbidden request would be a line of the audit log
		read = readOwnersBacklog
	}
	changed := time.Now()
	var poller remote.Poller
	for {
		if !poller.Pause(ctx) {
			return context.Cause(ctx)
		}
		now, err := read(ctx, cl, collection)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		} else if err != nil {
			return err
		}
		if before := latest.Load(); now.Pending != before.Pending || now.snippets != before.snippets {
			changed = time.Now()
		}
		// Refused also counts texts that were deleted since, so it only ends a wait that makes no progress.
		quiet := time.Since(changed) >= quietPeriod
		if quiet && !now.ofOwner {
			addLeaders(ctx, s, collection, now)
		}
		latest.Store(now)
		switch {
		case now.Pending == 0, quiet && now.Pending <= now.Refused:
			return nil
		case time.Since(changed) >= stall:
			return cli.Unavailable(fmt.Errorf("there was no progress for %s", display.Age(stall)))
		}
	}
}

// progressLine shows the progress since the first reading.
func progressLine(first, now *Backlog, elapsed time.Duration) string {
	line := fmt.Sprintf("embedding: %d snippets left", now.Pending)
	if now.Pending < first.Pending {
		perSecond := float64(first.Pending-now.Pending) / elapsed.Seconds()
		left := time.Duration(float64(now.Pending) / perSecond * float64(time.Second))
		line += fmt.Sprintf(" of %d, %.0f/s, about %s", first.Pending, perSecond, display.Age(left+time.Second))
	}
	if now.Error != "" { // the line must not wrap; the whole error follows when the wait ends
		line += "; the embedder reports an error"
	}
	return line
}
