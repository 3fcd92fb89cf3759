package embedder

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// batchTime is how long a slot of the leader takes for a batch. The fake clock stands still while a model computes, so
// the time passes in Propose.
const batchTime = 200 * time.Millisecond

// leaderOfTwo is a leader whose other node answers with serve.
type leaderOfTwo struct {
	*memory
	serve func(context.Context, []byte) ([]byte, error)
	calls atomic.Int64
}

func (*leaderOfTwo) AnsweringMembers() []contract.Member { return []contract.Member{{ID: "n2"}} }

func (n *leaderOfTwo) CallEmbed(ctx context.Context, _ contract.Member, request []byte) ([]byte, error) {
	n.calls.Add(1)
	return n.serve(ctx, request)
}

func (n *leaderOfTwo) Propose(ctx context.Context, c *command.Command) (*command.Result, error) {
	time.Sleep(batchTime)
	return n.memory.Propose(ctx, c)
}

func startEmbedders(t *testing.T, node Node, o Options) *Embedders {
	e := Start(node, map[string]Options{"e": o}, slog.New(slog.DiscardHandler), nil)
	t.Cleanup(e.Close)
	return e
}

func frozen(ctx context.Context, _ []byte) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// reports returns different texts of an owner, some of which the model can't read.
func reports(owner string, count int) (texts []string) {
	for i := range count {
		format := []string{"%s: ship %d", "%s:แมว ชอบ กิน ปลา แมว ชอบ กิน ปลา %d"}[i%2]
		texts = append(texts, fmt.Sprintf(format, owner, i))
	}
	return texts
}

func TestOnlyANodeWithTheSameModelHelps(t *testing.T) {
	const batches = 30
	own := localOptions(t, 1, Options{Concurrency: 1, BaselineCosine: 0.5})
	serving := func(o Options) func(*testing.T) *Embedders {
		return func(t *testing.T) *Embedders { return startEmbedders(t, &memory{}, o) }
	}
	var crowd []string
	for i := range 16 * batches / 2 {
		crowd = append(crowd, reports(fmt.Sprint("user", i), 2)...)
	}
	upload := reports("ana", 16*batches)
	for _, row := range []struct {
		name  string
		texts []string
		other func(*testing.T) *Embedders // nil for a frozen node
		helps bool
	}{
		{"the same model", upload, serving(localOptions(t, 1, Options{Concurrency: 1})), true},
		{"many owners with few texts", crowd, serving(own), true},
		{"other weights", upload, serving(localOptions(t, 2, Options{})), false},
		{"another prefix", upload, serving(localOptions(t, 1, Options{DocumentPrefix: "d "})), false},
		{"only as the leader", upload, serving(localOptions(t, 1, Options{OnlyAsLeader: true})), false},
		{"frozen", upload, nil, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &leaderOfTwo{memory: &memory{}, serve: frozen}
				if row.other != nil {
					n.serve = row.other(t).ServePeer
				}
				n.add(0, row.texts...)
				e := startEmbedders(t, n, own)
				// Without help, it takes no longer than for the leader alone.
				limit, nodes := (batches+1)*batchTime, []string{"n1"}
				if row.helps {
					limit, nodes = limit*6/10, []string{"n1", "n2"}
				}
				time.Sleep(limit)
				p := e.Progress(&snippet.Collection{Embedder: "e"})
				embedders := slices.Sorted(maps.Keys(p.PerSecondByNode))
				if n.embedded(0) != len(row.texts) || !slices.Equal(embedders, nodes) {
					t.Fatalf("%d of %d texts have a vector: %+v", n.embedded(0), len(row.texts), p)
				}
				if !row.helps && n.calls.Load() != 1 {
					t.Errorf("the node got %d batches", n.calls.Load())
				}
				e.Close()
				want, err := e.models["e"].call(t.Context(), bert.Background, time.Minute, row.texts)
				for i := range row.texts {
					if err != nil || !bytes.Equal(n.colls[0].vectors[uint64(i)], want[i]) {
						t.Fatalf("%q has another vector than the leader's: %v", row.texts[i], err)
					}
				}
			})
		})
	}
}

// The write's texts are in a frozen node's batch, and the leader has enough other work for a minute.
func TestAWriteDoesNotWaitForAFrozenHelper(t *testing.T) {
	own := localOptions(t, 1, Options{Concurrency: 1})
	synctest.Test(t, func(t *testing.T) {
		var lent atomic.Bool
		n := &leaderOfTwo{memory: &memory{}, serve: func(ctx context.Context, request []byte) ([]byte, error) {
			lent.Store(lent.Load() || bytes.Contains(request, []byte("ana: ship")))
			return frozen(ctx, request)
		}}
		n.add(0, reports("ben", 4800)...)
		n.add(1, reports("ana", 20)...)
		startEmbedders(t, n, own)
		time.Sleep(10 * batchTime)
		if n.embedded(1) != 20 || !lent.Load() {
			t.Errorf("%d of 20 texts have a vector; some were lent: %v", n.embedded(1), lent.Load())
		}
	})
}

func TestAHelpersFaultyAnswerIsNotStored(t *testing.T) {
	own := localOptions(t, 1, Options{Concurrency: 1})
	texts := reports("ana", 160)
	for name, spoil := range map[string]func(vectors [][]byte) [][]byte{
		"a vector too few": func(v [][]byte) [][]byte { return v[1:] },
		"a short vector":   func(v [][]byte) [][]byte { return append(v[1:], v[0][4:]) },
		"zeros":            func(v [][]byte) [][]byte { return append(v[1:], make([]byte, len(v[0]))) },
	} {
		synctest.Test(t, func(t *testing.T) {
			other := startEmbedders(t, &memory{}, own)
			n := &leaderOfTwo{memory: &memory{}, serve: func(ctx context.Context, request []byte) ([]byte, error) {
				body, err := other.ServePeer(ctx, request)
				var response peerResponse
				if err := cmp.Or(err, json.Unmarshal(body, &response)); err != nil {
					return nil, err
				}
				return json.Marshal(peerResponse{Vectors: spoil(response.Vectors)})
			}}
			n.add(0, texts...)
			e := startEmbedders(t, n, own)
			time.Sleep(20 * batchTime)
			p := e.Progress(&snippet.Collection{Embedder: "e"})
			if n.embedded(0) != len(texts) || n.calls.Load() != 1 || p.PerSecondByNode["n2"] > 0 || p.Refused > 0 {
				t.Errorf("with %s: %d vectors after %d loans: %+v", name, n.embedded(0), n.calls.Load(), p)
			}
		})
	}
}

func TestCallsOfAModelServerStayWithTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &leaderOfTwo{memory: &memory{}, serve: frozen}
		n.add(0, reports("ana", 500)...)
		options := map[string]Options{"e": {URL: "http://model/v1/embeddings", Model: "m", Dimensions: 2}}
		e := newEmbedders(n, options, slog.New(slog.DiscardHandler), nil)
		e.models["e"].client.Transport = &fakeModel{calledWith: map[string]int{}}
		e.start()
		defer e.Close()
		time.Sleep(5 * time.Second)
		if n.embedded(0) != 500 || n.calls.Load() != 0 {
			t.Errorf("%d texts have a vector, and %d batches were lent", n.embedded(0), n.calls.Load())
		}
	})
}
