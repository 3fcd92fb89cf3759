package search

import (
	"bytes"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/snippet"
)

// This file reads the snippets around a hit: its neighbours, and the snippet that names its page.

const (
	// neighborBytes is the memory of a neighbour without its text, here and in the response.
	neighborBytes = 96
	// maxCuts bounds how many snippets placeOf goes back.
	maxCuts = 16
)

// readNeighbors fills in the snippets before and after a hit.
func (x *searcher) readNeighbors(hit *snippet.Hit) (err error) {
	d := &hit.Document
	hit.Before, err = x.neighbors(d, max(hit.Index-x.q.Neighbors, 0), hit.Index)
	if err != nil {
		return err
	}
	hit.After, err = x.neighbors(d, hit.Index+1, min(hit.Index+1+x.q.Neighbors, d.SnippetCount))
	return err
}

// neighbors reads the snippets with the indexes from to to-1, and charges them to the request.
func (x *searcher) neighbors(d *snippet.Document, from, to int) ([]snippet.Neighbor, error) {
	if from >= to {
		return nil, nil
	}
	numbers, err := x.view.SnippetNumbers(x.ctx, x.coll.ID, d, from, to)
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

// placeOf returns the page or slide of a snippet, which its heading nearly always names. But an upload cuts a snippet
// again if it exceeds the model's window, and then only the first part has the heading. Only the other parts cost reads.
func (x *searcher) placeOf(d *snippet.Document, index int, content string) (snippet.Place, error) {
	var none snippet.Place
	place := snippet.PlaceOf(d.Metadata, content)
	if place != none || index == 0 || !d.HasPlaces() {
		return place, nil
	}
	for i := index - 1; i >= max(index-maxCuts, 0) && place == none; i-- {
		numbers, err := x.view.SnippetNumbers(x.ctx, x.coll.ID, d, i, i+1)
		if err != nil {
			return none, err
		}
		previous, err := x.text(numbers[0])
		if err != nil {
			return none, err
		}
		if !mayEndAtCut(previous.Content) { // a text that was added to the document is on no page
			break
		}
		place = snippet.PlaceOf(d.Metadata, string(previous.Content))
	}
	return place, nil
}

// mayEndAtCut reports whether the next snippet may continue this one. The importer trims whole snippets. A cut follows
// white space or a Chinese full stop, unless the second half of the text has neither, as with a long URL.
func mayEndAtCut(content []byte) bool {
	last, _ := utf8.DecodeLastRune(content)
	// The cut may have moved back to the start of a character, which also moves the middle.
	middle := min((len(content)+utf8.UTFMax)/2, len(content))
	return unicode.IsSpace(last) || last == '。' || !bytes.ContainsAny(content[middle:], " \n")
}
