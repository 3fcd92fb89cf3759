package shards

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/shards/internal/searchrpc"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// putLargest returns the put of a document whose metadata is as large as it can be, and consists of one letter.
func putLargest(id, letter string) *command.Mutation {
	m := put(id, "apple", "")
	m.GetPutDocument().Metadata = fmt.Appendf(nil, `{"a":%q}`, strings.Repeat(letter, snippet.MaxMetadataBytes-8))
	return m
}

func TestAMultiGetReadsLargeMetadataOnlyWhenItIsNeeded(t *testing.T) {
	t.Parallel()
	n := startNodes(t, Default, "b")[0]
	ids := []string{n.idLike("d", Default), n.idLike("d", "b")}
	for _, id := range ids {
		n.propose(putLargest(id, "x"))
	}
	want := putLargest("", "x").GetPutDocument().GetMetadata()

	found, err := n.shards.reads.findDocuments(t.Context(), "c", []snippet.Document{{ID: ids[0]}, {ID: ids[1]}})
	must(t, err)
	for _, d := range found {
		if !bytes.Equal(d.Metadata, snippet.MetadataDigest(want)) {
			t.Errorf("a purge finds %d bytes of metadata in %s, which aren't its digest", len(d.Metadata), d.ID)
		}
	}

	meter := &countingMeter{}
	must(t, n.shards.reads.withView(t.Context(), "c", func(v *view) error {
		must(t, v.Gather(snippet.WithMeter(t.Context(), meter), ids))
		for _, id := range ids {
			n.propose(putLargest(id, "y"))
			d, err := v.Document(0, id)
			must(t, err)
			if !bytes.Equal(d.Metadata, want) {
				t.Errorf("%s has the metadata %.20q, not that at the time of the multi-get", id, d.Metadata)
			}
		}
		// A node of an older release doesn't know that a result may lack its metadata.
		var out readResponse
		must(t, out.read(t.Context(), v.View, Default, &readRequest{Collection: "c", Locate: ids[:1], Slots: []byte{0}}))
		if !bytes.Equal(out.Located[0].Document.Metadata, want) {
			t.Error("an older node gets a document without its metadata")
		}
		return nil
	}))
	if meter.bytes > snippet.OldMetadataBytes {
		t.Errorf("the multi-get holds %d bytes", meter.bytes)
	}
}

// The Commit has its own shard's mutations, and the results of the participants, which repeat their metadata.
func TestASmallBatchChangesLargeMetadataInSeveralShards(t *testing.T) {
	t.Parallel()
	n := startNodes(t, Default, "b")[0]
	other := n.idLike("d", "b")
	n.propose(putLargest(other, "x"))
	patch := &command.Mutation_PatchDocument{PatchDocument: &command.PatchDocument{Id: other, Title: new("title")}}
	batch := &command.Batch{
		Mutations: []*command.Mutation{putLargest(n.idLike("d", Default), "x"), {Collection: "c", Op: patch}},
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, err := n.shards.ProposeFor(ctx, contract.Write{Operations: 2},
		&command.Command{Op: &command.Command_Batch{Batch: batch}})
	must(t, err)
	if !r.GetOutcome().Applied() || r.GetItems()[1].GetDocument().GetId() != other {
		t.Errorf("the result is %v: %s", r.GetOutcome(), r.GetDetail())
	}
	n.logMu.Lock()
	defer n.logMu.Unlock()
	for _, c := range n.commands {
		if size := proto.Size(c); size > snippet.MaxCommandBytes {
			t.Errorf("a command has %d bytes, which no leader proposes", size)
		}
	}
}

func TestASearchFetchesLargeMetadataOnlyForItsPage(t *testing.T) {
	t.Parallel()
	n := startNodes(t, Default, "b")[0]
	const documents = 6
	for i := range documents {
		n.propose(putLargest(n.idLike(fmt.Sprint("d", i, "-"), "b"), "x"))
	}
	q := &snippet.Search{Text: "apple", Offset: documents - 1, Limit: 1}
	must(t, q.Normalize())
	meter := &sharedMeter{}
	found, _, _, err := n.shards.Search(snippet.WithMeter(t.Context(), meter), linearizable, "c", q)
	must(t, err)
	if len(found.Hits) != 1 || found.Hits[0].Document.LargeBytes() != snippet.MaxMetadataBytes {
		t.Fatalf("there are %d hits, or one without its metadata", len(found.Hits))
	}
	// A response is charged twice its size, so all documents would be twice this.
	if bytes := meter.bytes.Load(); bytes > documents*snippet.MaxMetadataBytes {
		t.Errorf("the search is charged %d bytes", bytes)
	}
}

// sharedMeter is countingMeter for several goroutines.
type sharedMeter struct{ bytes atomic.Int64 }

func (m *sharedMeter) Charge(_ context.Context, bytes int) error {
	m.bytes.Add(int64(bytes))
	return nil
}

// hugeHits is a search whose hits repeat more large metadata than an RPC can carry.
type hugeHits struct{ LocalSearch }

func (hugeHits) Fetch(context.Context, []rank.Scored) ([]snippet.Hit, error) {
	hit := snippet.Hit{Document: snippet.Document{ID: "d", Metadata: make([]byte, snippet.MaxMetadataBytes)}}
	return slices.Repeat([]snippet.Hit{hit}, 64), nil
}

func TestAShardRefusesHitsWithTooMuchLargeMetadata(t *testing.T) {
	_, err := runPeerStep(t.Context(), hugeHits{}, &searchrpc.Request{Step: searchrpc.StepFetch})
	if forClient := searchrpc.ErrorOf(err); forClient == nil || forClient.Field.Field != "limit" {
		t.Errorf("the error is %v, want advice about the limit", err)
	}
}
