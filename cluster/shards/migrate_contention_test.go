package shards

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// busyWrites is how many writes each client makes. The number is limited so that the migration ends even on a slow
	// machine.
	busyWrites = 40
	// busyPause is the longest pause between two writes, which take almost no time without Raft.
	busyPause = 20 * time.Millisecond
)

// Clients append to several documents per batch, and repeat requests that get no response, while those documents
// migrate and the network fails. Each append is applied exactly once.
func TestBusyDocumentsMove_Race(t *testing.T) {
	t.Parallel()
	all := []*node{startNode(t, Default)}
	all[0].stepBytes = stepBytes
	clients := make([]*busyClient, 4)
	for i := range clients {
		first := strings.Repeat("long ", 300)
		clients[i] = &busyClient{random: rand.New(rand.NewPCG(1, uint64(i))), texts: []string{first}}
		for k, owner := range []string{"", "a7", "a9"} { // the slots of these owners migrate
			id := fmt.Sprintf("busy%d-%d", i, k)
			clients[i].ids = append(clients[i].ids, id)
			all[0].propose(put(id, first, owner))
		}
	}
	all = append(all, startNode(t, "b", all...))
	var wait sync.WaitGroup
	for _, c := range clients {
		wait.Go(func() {
			for range busyWrites {
				contract.Pause(t.Context(), rand.N(busyPause))
				c.write(t, all)
			}
		})
	}
	random, cuts := rand.New(rand.NewPCG(2, 2)), 0
	eventually(t, "the documents have moved", func() error {
		c := all[0].shards.catalog.current()
		if len(dataShards(c)) == 2 && !migrating(c) {
			return nil
		}
		if migrating(c) && cuts < 20 {
			cuts++
			injectFault(all, random.Int32N(20), cuts%2 == 0)
		}
		moved, left, _ := all[0].shards.migration.progress()
		return fmt.Errorf("%d have, %d are left", moved, left)
	})
	wait.Wait()
	for _, c := range clients {
		for _, id := range c.ids {
			for _, n := range all {
				if got := n.texts(id); !slices.Equal(got, c.texts) {
					t.Errorf("%s at %s has %d texts, want %d", id, n.id, len(got), len(c.texts))
				}
			}
		}
	}
	if all[1].documents() == 0 || cuts == 0 {
		t.Errorf("%d documents have moved, after %d faults", all[1].documents(), cuts)
	}
}

// busyClient appends the same texts to its documents.
type busyClient struct {
	random *rand.Rand
	ids    []string
	texts  []string // what each document must have
}

// write appends a text to all documents of the client in one batch. It repeats the request until it gets a result.
func (b *busyClient) write(t *testing.T, all []*node) {
	text := fmt.Sprint("text ", len(b.texts))
	hash := snippet.HashContent(text)
	batch := &command.Batch{}
	for _, i := range b.random.Perm(len(b.ids)) {
		one := []*command.SnippetInput{{Content: text, ContentHash: hash[:]}}
		in := &command.AppendSnippets{Id: b.ids[i], Snippets: one}
		batch.Mutations = append(batch.Mutations, &command.Mutation{
			Collection: "c", Op: &command.Mutation_AppendSnippets{AppendSnippets: in},
		})
	}
	c := &command.Command{
		Idempotency: &command.Idempotency{Key: b.ids[0] + text, RequestHash: []byte{1}, RequestId: "r"},
		Op:          &command.Command_Batch{Batch: batch},
	}
	for t.Context().Err() == nil {
		n := all[b.random.IntN(len(all))]
		if !n.serves() {
			n = all[0]
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(100+b.random.IntN(400))*time.Millisecond)
		r, err := n.shards.ProposeFor(ctx, contract.Write{Operations: 1}, proto.CloneOf(c))
		cancel()
		if err != nil || r.GetOutcome() == command.Outcome_WRITE_CONFLICT {
			continue
		}
		if !r.GetOutcome().Applied() {
			t.Errorf("%s: %v", text, r)
		}
		b.texts = append(b.texts, text)
		return
	}
}

// texts returns the texts of a document.
func (n *node) texts(id string) (out []string) {
	n.tb.Helper()
	v := n.view(contract.Linearizable)
	defer v.Close()
	coll, err := v.Collection("c")
	must(n.tb, err)
	d, err := v.Document(coll.ID, id)
	must(n.tb, err)
	if d == nil {
		return nil
	}
	list, err := v.Snippets(n.tb.Context(), coll.ID, d, 0, d.SnippetCount, false)
	must(n.tb, err)
	for _, s := range list {
		out = append(out, s.Content)
	}
	return out
}

// Clients write to a collection in both shards without a break. Changes of the collection's settings are not starved.
func TestSettingsChangeWhileClientsWriteBatches_Race(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	ids := []string{all[0].idIn(Default), all[0].idIn("b")}
	all[0].propose(put(ids[0], "x", ""))
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	var written atomic.Int64
	for i := range 8 {
		writers.Go(func() {
			for ctx.Err() == nil {
				batch := &command.Batch{Mutations: []*command.Mutation{
					put(fmt.Sprint(ids[0], i), "x", ""), put(fmt.Sprint(ids[1], i), "x", "a7"),
					put(fmt.Sprint("w", i), "x", "a9"),
				}}
				r, err := all[i%2].shards.ProposeFor(ctx, contract.Write{Operations: 3},
					&command.Command{Op: &command.Command_Batch{Batch: batch}})
				if err == nil && r.GetOutcome().Applied() {
					written.Add(1)
				}
			}
		})
	}
	for i := range 10 {
		before := written.Load()
		r := all[i%2].propose(&command.Mutation{Collection: "c", Op: &command.Mutation_PutCollection{
			PutCollection: &command.PutCollection{Approximate: new(i%2 == 0)},
		}})
		if !r.GetOutcome().Applied() {
			t.Errorf("change %d: %v", i, r)
		}
		eventually(t, "the clients write again", func() error {
			if written.Load() == before {
				return errors.New("not yet")
			}
			return nil
		})
	}
	stop()
	writers.Wait()
}
