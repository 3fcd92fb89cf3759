package shards

import (
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Typos are corrected with the words of the searched owners alone, and in the same way on one shard and on three.
func TestTyposOnOneShardAndThree(t *testing.T) {
	single, all := startNode(t, Default), startNodes(t, Default, "b", "c")
	// Each text has an owner of its own. "house" is the most frequent word overall, but its owners are spread over the
	// shards, while "mouse" has a single owner.
	texts := []string{"painting", "painted", "paints", "paint", "louse", "house", "house", "house", "house", "house",
		"Maria", "Cabin", "Cabin", "a cabin"}
	for _, n := range []*node{single, all[0]} {
		for i, content := range texts {
			n.propose(put(fmt.Sprint("d", i), content, fmt.Sprint("a", i)))
		}
		for i := range 4 {
			n.propose(put(fmt.Sprint("m", i), "mouse", "m"))
		}
	}
	for _, test := range []struct {
		text        string
		owners      []string
		off         bool
		corrections string
		hits        int
	}{
		{text: "Huose", corrections: "[{Huose house}]", hits: 5},
		{text: "mario", corrections: "[]"},
		{text: "maira", corrections: "[{maira maria}]", hits: 1},
		{text: "cabim", corrections: "[{cabim cabin}]", hits: 3},
		{text: "bouse", off: true, corrections: "[]"},
		{text: "louse", corrections: "[]", hits: 1},
		{text: "pianting bouse", corrections: "[{pianting painting} {bouse house}]", hits: 9},
		{text: "bouse", owners: []string{"m"}, corrections: "[{bouse mouse}]", hits: 4},
		{text: "bouse", owners: []string{"m", "a5", "a6", "a7"}, corrections: "[{bouse mouse}]", hits: 4},
		{text: "house", owners: []string{"a4"}, corrections: "[{house louse}]", hits: 1},
		{text: "pianting", owners: []string{"m"}, corrections: "[]"},
		{text: "pianting", owners: []string{"nobody"}, corrections: "[]"},
	} {
		q := textSearch(t, test.text)
		q.Typos = !test.off
		q.Owners = convert(test.owners, func(id string) snippet.Owner { return snippet.Owner{Type: "agent", ID: id} })
		var want []string
		for _, n := range append([]*node{single}, all...) {
			result, _, _, err := n.shards.Search(t.Context(), contract.Consistency{Level: contract.Linearizable}, "c", q)
			must(t, err)
			got := convert(result.Hits, func(hit snippet.Hit) string {
				return fmt.Sprintln(hit.Document.ID, hit.Score, *hit.Relevance)
			})
			if n == single {
				want = got
			}
			if fmt.Sprint(result.Corrections) != test.corrections || len(got) != test.hits || !slices.Equal(got, want) {
				t.Errorf("%+v at %s: the corrections are %v and the hits %q; one shard has %q",
					test, n.id, result.Corrections, got, want)
			}
		}
	}
}
