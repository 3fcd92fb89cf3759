package shards

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/shards/internal/searchrpc"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/feed"
	"github.com/snipdb/snipdb/storage/snippet"
)

var errNoMemory = &contract.OverloadError{Reason: contract.MemoryLow}

// fullMeter refuses every charge.
type fullMeter struct{}

func (fullMeter) Charge(context.Context, int) error { return errNoMemory }

// meterRead is Options.MeterRead. While the node is short of memory, each read with rows needs a second attempt.
func (n *node) meterRead(ctx context.Context, read func(context.Context) error) error {
	if n.shortOfMemory.Load() {
		if err := read(snippet.WithMeter(ctx, fullMeter{})); !errors.Is(err, errNoMemory) {
			return err
		}
		n.repeatedReads.Add(1)
	}
	return read(ctx)
}

func TestBothNodesChargeTheRowsOfARead(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	reader, holder := all[0], all[1]
	var ids []string
	for i := range 40 {
		ids = append(ids, reader.idLike(fmt.Sprint("d", i, "-"), "b"))
		holder.propose(put(ids[i], "apple", ""))
	}
	holder.shortOfMemory.Store(true)
	inView := func(read func(context.Context, *view) error) func(context.Context) error {
		return func(ctx context.Context) error {
			return reader.shards.reads.withView(ctx, "c", func(v *view) error { return read(ctx, v) })
		}
	}
	search := func(limit int) func(context.Context) error {
		return func(ctx context.Context) error {
			q := &snippet.Search{Text: "apple", Limit: limit}
			must(t, q.Normalize())
			found, _, _, err := reader.shards.Search(ctx, linearizable, "c", q)
			if err == nil && len(found.Hits) != limit {
				t.Errorf("%d hits, want %d", len(found.Hits), limit)
			}
			return err
		}
	}
	for name, read := range map[string]func(context.Context) error{
		"a search whose lists have the hits": search(3),
		"a search that fetches its hits":     search(len(ids)),
		"a multi-get": inView(func(ctx context.Context, v *view) error {
			return v.Gather(ctx, ids)
		}),
		"a list": inView(func(ctx context.Context, v *view) error {
			_, err := v.Documents(ctx, 0, snippet.ListQuery{})
			return err
		}),
		"snippets": inView(func(ctx context.Context, v *view) error {
			_, err := v.Snippets(ctx, 0, &snippet.Document{ID: ids[0], SnippetCount: 1}, 0, 1, false)
			return err
		}),
		"the feed": func(ctx context.Context) error {
			page, err := reader.shards.Changes(ctx, linearizable, &feed.Request{Collection: "c", Limit: 100})
			if err == nil {
				page.Close()
			}
			return err
		},
	} {
		err := read(snippet.WithMeter(t.Context(), fullMeter{}))
		if !errors.Is(err, errNoMemory) || errors.As(err, new(*contract.ShardError)) {
			t.Errorf("%s at a coordinator without memory: %v", name, err)
		}
		holder.repeatedReads.Store(0)
		if err := read(t.Context()); err != nil || holder.repeatedReads.Load() == 0 {
			t.Errorf("%s: %v, and the other node repeated %d reads", name, err, holder.repeatedReads.Load())
		}
	}
	eventually(t, "the release of all views", func() error {
		views := &holder.shards.reads.views
		views.mu.Lock()
		defer views.mu.Unlock()
		if len(views.pinned) > 0 {
			return fmt.Errorf("%d are pinned", len(views.pinned))
		}
		return nil
	})
}

// countingMeter adds up the charges of one goroutine.
type countingMeter struct{ bytes int }

func (m *countingMeter) Charge(_ context.Context, bytes int) error {
	m.bytes += bytes
	return nil
}

func TestTheFirstResponseOfASearchIsCharged(t *testing.T) {
	t.Parallel()
	client := newMixedShard(t, nil).client
	response, err := searchrpc.EncodeResponse(&searchrpc.Response{ID: 1})
	must(t, err)
	client.call = func(context.Context, *command.Member, string, []byte) ([]byte, error) { return response, nil }
	meter := &countingMeter{}
	_, err = client.send(snippet.WithMeter(t.Context(), meter), nil, &searchrpc.Request{Step: searchrpc.StepList})
	if err != nil || meter.bytes == 0 {
		t.Errorf("%d bytes were charged: %v", meter.bytes, err)
	}
}

func TestAPeerReadsLittleMoreThanItSends(t *testing.T) {
	t.Parallel()
	n := startNode(t, Default)
	metadata := fmt.Appendf(nil, `{"pad":%q}`, strings.Repeat("-", 60<<10))
	ids := make([]string, 360)
	for i := range ids {
		ids[i] = fmt.Sprint("d", i)
		m := put(ids[i], "apple", "")
		m.GetPutDocument().Metadata = metadata
		n.propose(m)
	}
	g, err := n.shards.client.servingGroup()
	must(t, err)
	v, err := g.ReadView(t.Context(), linearizable)
	must(t, err)
	defer v.Close()
	for _, in := range []*readRequest{
		{Collection: "c", Locate: ids, Slots: make([]byte, len(ids))},
		{Collection: "c", List: &listRequest{Order: snippet.ByID, Limit: len(ids)}},
	} {
		meter := &countingMeter{}
		var out readResponse
		must(t, out.read(snippet.WithMeter(t.Context(), meter), v, Default, in))
		sent := len(out.Located)
		if out.List != nil {
			sent = len(out.List.Documents)
		}
		if sent != maxReadBytes/len(metadata) || meter.bytes > maxReadBytes+minListPart*snippet.OldMetadataBytes {
			t.Errorf("%d documents were sent, and %d bytes read", sent, meter.bytes)
		}
	}
}
