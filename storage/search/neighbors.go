package search

import (
	"bytes"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/snippet"
)

// This file reads the snippets around a hit: its neighbours, and the snippet that names its page.

const (
	// neighborBytes is the memory that a neighbour takes in the search and in the response, not counting its text.
	neighborBytes = 96
	// maxCuts limits how many preceding snippets placeOf reads to find a heading.
	maxCuts = 16
)

// readNeighbors fills in the snippets before and after a hit.
func (x *searcher) readNeighbors(hit *snippet.Hit, d *foundDocument) (err error) {
	hit.Before, err = x.neighbors(d, max(hit.Index-x.q.Neighbors, 0), hit.Index)
	if err != nil {
		return err
	}
	hit.After, err = x.neighbors(d, hit.Index+1, min(hit.Index+1+x.q.Neighbors, d.SnippetCount))
	return err
}

// neighbors reads a document's snippets with indexes in [from, to), and charges their memory to the request.
func (x *searcher) neighbors(d *foundDocument, from, to int) ([]snippet.Neighbor, error) {
	if from >= to {
		return nil, nil
	}
	numbers, err := x.view.SnippetNumbers(x.ctx, x.coll.ID, d.shown, from, to)
	if err != nil {
		return nil, err
	}
	found := make([]snippet.Neighbor, len(numbers))
	for i, number := range numbers {
		t, err := x.text(number)
		if err != nil {
			return nil, err
		}
		if err := x.meter.Charge(x.ctx, neighborBytes+len(t.Content)); err != nil {
			return nil, err
		}
		content := string(t.Content)
		place, err := x.placeOf(d, from+i, content)
		if err != nil {
			return nil, err
		}
		found[i] = snippet.Neighbor{Index: from + i, Content: content, Place: place}
	}
	return found, nil
}

// placeOf returns the page or slide of a snippet. The snippet's own heading nearly always names the place, so nothing
// has to be read. But an upload splits a snippet that exceeds the model's window, and only the first part keeps the
// heading. For a later part, placeOf reads the preceding snippets until it finds the heading. d.shown must be set.
func (x *searcher) placeOf(d *foundDocument, index int, content string) (snippet.Place, error) {
	var none snippet.Place
	if !d.knowsPaging {
		d.paging = snippet.PagingOf(d.shown.Metadata)
		d.hasPlaces = d.paging != snippet.Paging{} && d.shown.HasPlaces()
		d.knowsPaging = true
	}
	place := d.paging.PlaceOf(content)
	if place != none || index == 0 || !d.hasPlaces {
		return place, nil
	}
	for i := index - 1; i >= max(index-maxCuts, 0) && place == none; i-- {
		numbers, err := x.view.SnippetNumbers(x.ctx, x.coll.ID, d.shown, i, i+1)
		if err != nil {
			return none, err
		}
		previous, err := x.text(numbers[0])
		if err != nil {
			return none, err
		}
		// A snippet that doesn't continue the previous one was added to the document separately, and is on no page.
		if !mayEndAtCut(previous.Content) {
			break
		}
		place = d.paging.PlaceOf(string(previous.Content))
	}
	return place, nil
}

// mayEndAtCut reports whether a snippet may be a part of a split text that the next snippet continues. An unsplit
// snippet never ends in white space, because the importer trims it. A text is split after white space or a Chinese full
// stop, unless the second half of the part has neither, as with a long URL.
func mayEndAtCut(content []byte) bool {
	last, _ := utf8.DecodeLastRune(content)
	// A cut inside a UTF-8 character moves back to the character's start. Allow for these bytes in finding the middle.
	middle := min((len(content)+utf8.UTFMax)/2, len(content))
	return unicode.IsSpace(last) || last == '。' || !bytes.ContainsAny(content[middle:], " \n")
}
