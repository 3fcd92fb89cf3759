package shards

import (
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Speakers are those of the searched owners alone, and the same on one shard and on three.
func TestSpeakersOnOneShardAndThree(t *testing.T) {
	single, all := startNode(t, Default), startNodes(t, Default, "b", "c")
	// Each text has an owner of its own, so a shard may see too few of Ana's turns to know her by itself.
	texts := []string{
		"Ana: I keep a small dog.", "Ana: Do you?", "Bo: Ana, my dog!", "Bo: I do.", "Ana feeds no cat or dog.",
	}
	for _, n := range []*node{single, all[0]} {
		for i, content := range texts {
			n.propose(put(fmt.Sprint("d", i), content, fmt.Sprint("a", i)))
		}
	}
	for _, test := range []struct {
		owners          []string
		speakers, first string
	}{
		{speakers: "[ana]", first: "d0"},
		{owners: []string{"a0", "a1", "a2"}, speakers: "[ana]", first: "d0"},
		{owners: []string{"a2", "a3", "a4"}, speakers: "[]", first: "d2"},
		{owners: []string{"a2"}, speakers: "[]", first: "d2"},
	} {
		q := textSearch(t, "ana dog")
		q.Understand = true
		q.Owners = convert(test.owners, func(id string) snippet.Owner { return snippet.Owner{Type: "agent", ID: id} })
		only := *q
		only.OnlyUnderstand = true
		var want []string
		for _, n := range append([]*node{single}, all...) {
			c := contract.Consistency{Level: contract.Linearizable}
			result, _, _, err := n.shards.Search(t.Context(), c, "c", q)
			must(t, err)
			got := convert(result.Hits, func(hit snippet.Hit) string {
				return fmt.Sprint(hit.Document.ID, " ", hit.Score)
			})
			if n == single {
				want = got
			}
			if fmt.Sprint(result.Understood.Speakers) != test.speakers || got[0][:2] != test.first ||
				!slices.Equal(got, want) {
				t.Errorf("%+v at %s: understood %+v and found %q; one shard has %q",
					test, n.id, result.Understood, got, want)
			}
			result, _, _, err = n.shards.Search(t.Context(), c, "c", &only)
			must(t, err)
			if fmt.Sprint(result.Understood.Speakers) != test.speakers || len(result.Hits) > 0 {
				t.Errorf("%+v at %s: asked for the speakers, and got %+v", test, n.id, result)
			}
		}
	}
}
