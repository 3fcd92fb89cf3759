package main

import (
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// shownDocuments is how many documents --dry-run shows.
const shownDocuments = 5

// showDocuments prints the first documents of a source as they would be imported.
func (a *app) showDocuments(source files.Source, owner *wire.Owner) error {
	shown := []wire.DocumentInput{}
	var failed error
	for item := range source.Items {
		if errors.Is(item.Err, files.ErrSkip) {
			continue
		}
		doc, err := item.Divide()
		if err != nil {
			if errors.Is(err, files.ErrInput) { // the input can't be read any further
				failed = err
				break
			}
			fmt.Fprintf(a.stderr, "failed: %d %s: %s\n",
				item.Number, display.Clean(item.Doc.ID), display.Clean(err.Error()))
			failed = &reportedError{err}
			continue
		}
		if doc.First.Owner == nil {
			doc.First.Owner = owner
		}
		shown = append(shown, doc.First)
		if len(shown) == shownDocuments {
			break
		}
	}
	if err := a.printShown(shown); err != nil {
		return err
	}
	if len(shown) == 0 && failed == nil {
		fmt.Fprintln(a.stderr, noDocuments)
	}
	if len(source.PassedOver) > 0 {
		fmt.Fprintf(a.stderr, "passed over: %s\n", counts(source.PassedOver))
	}
	if len(source.LeftOut) > 0 {
		fmt.Fprintf(a.stderr, "left out: %s\n", counts(source.LeftOut))
	}
	a.explainPackages(source.PassedOver)
	a.printNotes(source.Notes)
	return failed
}

func (a *app) printShown(shown []wire.DocumentInput) error {
	if a.output == "json" {
		return a.printJSON(map[string]any{"documents": shown})
	}
	for i, doc := range shown {
		t := fields("id", whole(doc.ID), "title", orDash(doc.Title), "metadata", orDash(string(doc.Metadata)),
			"snippets", len(doc.Snippets))
		if doc.Owner != nil {
			t.add("owner", display.Owner(doc.Owner))
		}
		if len(doc.Snippets) > 0 {
			t.add("text", clip(display.OneSpace(doc.Snippets[0].Content), shownText))
		}
		if i > 0 {
			fmt.Fprintln(a.stdout)
		}
		if err := t.render(a.stdout); err != nil {
			return err
		}
	}
	if len(shown) > 0 {
		fmt.Fprintf(a.stderr, "nothing is imported; these are the first %d documents\n", len(shown))
	}
	return nil
}
