package shards

import (
	"context"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// A leader under pressure admits small writes only if they are a client's, and counts them for their owner.
func TestParticipantsLearnWhoseWriteTheyTakePartIn(t *testing.T) {
	t.Parallel()
	first := startNode(t, Default)
	origins := make(chan contract.Write, 100)
	b := startRefusing(t, first, func(w contract.Write, c *command.Command) bool {
		if w.Collection != "" && (c.GetPrepare() != nil || c.GetFinish() != nil) {
			origins <- w
		}
		return false
	})
	awaitBalanced(t, []*node{first, b})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	batch := &command.Batch{Mutations: []*command.Mutation{
		put(first.idIn(Default), "x", ""), put(first.idIn("b"), "x", ""),
	}}
	client := contract.Write{Token: "t", Collection: "c", Operations: 2, Owner: "user/ana"}
	_, err := first.shards.ProposeFor(ctx, client, &command.Command{Op: &command.Command_Batch{Batch: batch}})
	must(t, err)
	for _, step := range []string{"Prepare", "Finish"} {
		select {
		case got := <-origins:
			if want := (contract.Write{Authenticated: true, Collection: "c", Owner: "user/ana"}); got != want {
				t.Errorf("the %s comes from %+v, want %+v", step, got, want)
			}
		case <-ctx.Done():
			t.Fatalf("no %s has come for the client", step)
		}
	}
}
