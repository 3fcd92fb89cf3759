package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// embeddingQuiet is how long a wait sees no progress before it asks the leaders why.
	embeddingQuiet = time.Second
	// embeddingStall is how long a wait sees no progress before it gives up. Model servers' rate limits last a minute.
	embeddingStall = 90 * time.Second
)

// errNoEmbedder is the error of a wait for vectors that nothing is going to compute.
var errNoEmbedder = errors.New("the collection has no embedder")

// backlog is what a collection's embedder has left to do.
type backlog struct {
	wire.Embedding
	// snippets is how many the collection has; 0 if the token may not know.
	snippets uint64
	// ofOwner is set if only the snippets of the token's owner are counted.
	ofOwner bool
}

func (b *backlog) String() string {
	text := fmt.Sprintf("%d snippets have no vector yet", b.Pending)
	if b.snippets > 0 {
		text = fmt.Sprintf("%d of %d snippets have no vector yet", b.Pending, b.snippets)
	}
	if b.Change != nil {
		text = "the model is changing: " + describeChange(b.Change, b.snippets)
	}
	if b.Error != "" {
		text += ": " + display.Clean(b.Error)
	}
	return text
}

// readBacklog returns the backlog of a collection, or errNoEmbedder.
func readBacklog(ctx context.Context, cl *client.Client, collection string) (*backlog, error) {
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
		return nil, errNoEmbedder
	case c.Embedding == nil: // the client has sent all vectors
		return &backlog{}, nil
	}
	return &backlog{Embedding: *c.Embedding, snippets: c.Snippets}, nil
}

// readOwnersBacklog is readBacklog for a token for one owner, which may not read a collection. It gets the settings
// from a PUT that changes nothing, and a search by any vector counts the owner's snippets that have none.
func readOwnersBacklog(ctx context.Context, cl *client.Client, collection string) (*backlog, error) {
	c, _, err := cl.PutCollection(ctx, collection, wire.CollectionInput{}, client.NoCreateCollection())
	switch {
	case remote.IsForbidden(err):
		return nil, fmt.Errorf(
			"%w; to wait, a token must reach the collection, and one for an owner needs the role write", err)
	case err != nil:
		return nil, err
	case c.Embedder == "" && c.Dimension == 0:
		return nil, errNoEmbedder
	}
	probe := wire.SearchInput{Vector: make(wire.Floats, max(c.Dimension, 1)), Limit: new(1)}
	probe.Vector[0] = 1
	found, _, err := cl.Search(ctx, collection, probe, remote.Linearizable)
	switch {
	case err != nil:
		return nil, err
	case c.Embedder == "" && found.Unembedded > 0:
		return nil, errNoEmbedder
	}
	return &backlog{Embedding: wire.Embedding{Pending: found.Unembedded}, ofOwner: true}, nil
}

// addLeaders adds what only the leaders know: how many texts the embedder has refused, and its error.
func (a *app) addLeaders(ctx context.Context, collection string, b *backlog) {
	views := a.survey(ctx)
	status, err := merge(views)
	if err != nil {
		return
	}
	for _, e := range a.embedding(ctx, views, status) {
		if e.Collection == collection {
			b.Refused = e.Refused
			b.Error = e.Error
		}
	}
}

// awaitVectors waits until each snippet of a collection has a vector, or was refused by the embedder. It gives up when
// the backlog has not changed for stall. It returns errNoEmbedder if there is nothing to wait for.
func (a *app) awaitVectors(
	ctx context.Context, cl *client.Client, collection string, stall time.Duration, quiet bool,
) error {
	first, err := readBacklog(ctx, cl, collection)
	if err != nil {
		return err
	}
	if first.Pending == 0 {
		return nil
	}
	var shown atomic.Pointer[backlog]
	shown.Store(first)
	stop := func() {}
	if !quiet {
		stop = a.live(func(elapsed time.Duration) string { return embeddingLine(first, shown.Load(), elapsed) })
	}
	err = a.followBacklog(ctx, cl, collection, stall, &shown)
	stop()
	switch last := shown.Load(); {
	case err != nil:
		return fmt.Errorf("%s; %w", last, err)
	case last.Pending > 0:
		fmt.Fprintf(a.stderr, "warning: %d snippets get no vector, so only their words are found: %s\n",
			last.Pending, display.Clean(cmp.Or(last.Error, "they are blank")))
	}
	return nil
}

// followBacklog keeps latest up to date until the wait is over.
func (a *app) followBacklog(
	ctx context.Context, cl *client.Client, collection string, stall time.Duration, latest *atomic.Pointer[backlog],
) error {
	read := readBacklog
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
		quiet := time.Since(changed) >= embeddingQuiet
		if quiet && !now.ofOwner {
			a.addLeaders(ctx, collection, now)
		}
		latest.Store(now)
		switch {
		case now.Pending == 0, quiet && now.Pending <= now.Refused:
			return nil
		case time.Since(changed) >= stall:
			return &exitError{exitUnavailable, fmt.Errorf("there was no progress for %s", age(stall))}
		}
	}
}

// embeddingLine shows the progress since the first reading.
func embeddingLine(first, now *backlog, elapsed time.Duration) string {
	line := fmt.Sprintf("embedding: %d snippets left", now.Pending)
	if now.Pending < first.Pending {
		perSecond := float64(first.Pending-now.Pending) / elapsed.Seconds()
		left := time.Duration(float64(now.Pending) / perSecond * float64(time.Second))
		line += fmt.Sprintf(" of %d, %.0f/s, about %s", first.Pending, perSecond, age(left+time.Second))
	}
	if now.Error != "" { // the line must not wrap; the whole error follows when the wait ends
		line += "; the embedder reports an error"
	}
	return line
}

// afterImport waits for the vectors of what was imported, or says how many are missing. The documents are stored, so
// the import has succeeded whatever happens here, unless the user has asked for the wait.
func (a *app) afterImport(ctx context.Context, cl *client.Client, fl *importFlags, collection string) error {
	advice := fmt.Sprintf("searches find them by their words only; to wait for their vectors, run: snipctl wait %s",
		collection)
	if !fl.wait {
		b, err := readBacklog(ctx, cl, collection)
		if err != nil || b.Pending == 0 {
			return nil
		}
		if b.Change != nil {
			advice = "to wait for the switch, run: snipctl wait " + collection
		}
		// A backlog is progress, which --quiet hides, unless the embedder reports an error.
		if !fl.quiet || b.Error != "" {
			fmt.Fprintf(a.stderr, "note: %s; %s\n", b, advice)
		}
		return nil
	}
	switch err := a.awaitVectors(ctx, cl, collection, embeddingStall, fl.quiet); {
	case err == nil:
	case errors.Is(err, errNoEmbedder):
		fmt.Fprintln(a.stderr, "note: "+wire.NoEmbedderWarning(collection, ""))
	case fl.hasWait:
		return fmt.Errorf("the documents are imported, but: %w", err)
	default:
		fmt.Fprintf(a.stderr, "note: %s; %s\n", remote.Message(err), advice)
	}
	return nil
}
