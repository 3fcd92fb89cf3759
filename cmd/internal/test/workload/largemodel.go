package workload

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	largeSnippetBytes = 128 << 10
	// A version of a large document has from fewestSnippets, which just exceed a log entry, to mostSnippets. With more,
	// it exceeds largeQuota, whatever else its owner has.
	fewestSnippets = 17
	mostSnippets   = 20
	// largeWord is in every snippet of a large document.
	largeWord = "large"
)

var largeQuota = wire.Quota{Bytes: mostSnippets*largeSnippetBytes + largeSnippetBytes/2}

// LargeVersion is one version of a document that is larger than a log entry. The zero value is the absent document.
type LargeVersion struct {
	Name     string // a word, which is in the title and in each snippet
	Snippets int
}

// NewLargeVersion returns the version with a name. Consecutive numbers give different lengths.
func NewLargeVersion(name string, number int) LargeVersion {
	return LargeVersion{name, fewestSnippets + number%(mostSnippets-fewestSnippets+1)}
}

func (v LargeVersion) String() string {
	if v.Name == "" {
		return "nothing"
	}
	return fmt.Sprintf("%s of %d", v.Name, v.Snippets)
}

// snippet returns the text of a snippet. Its padding has no words, so it is cheap to index and to store.
func (v LargeVersion) snippet(i int) string {
	text := fmt.Sprintf("%s part %d of version %v ", largeWord, i, v)
	return text + strings.Repeat(".", largeSnippetBytes-len(text))
}

// Input returns the document.
func (v LargeVersion) Input() wire.DocumentInput {
	in := wire.DocumentInput{Title: v.String(), Metadata: json.RawMessage(`{"version":"` + v.Name + `"}`)}
	for i := range v.Snippets {
		in.Snippets = append(in.Snippets, wire.SnippetInput{Content: v.snippet(i)})
	}
	return in
}

// SeeLarge returns the version that a document is, or an error if it isn't one whole version. d may be nil.
func SeeLarge(d *wire.Document) (v LargeVersion, err error) {
	if d == nil {
		return v, nil
	}
	if _, err := fmt.Sscanf(d.Title, "%s of %d", &v.Name, &v.Snippets); err != nil {
		return v, fmt.Errorf("its title is %.100q", d.Title)
	}
	for i, s := range d.Snippets {
		if s.Content != v.snippet(i) {
			return v, fmt.Errorf("it is %v, but snippet %d has %d bytes: %.60q", v, i, len(s.Content), s.Content)
		}
	}
	if len(d.Snippets) != v.Snippets {
		return v, fmt.Errorf("it is %v, but has %d snippets", v, len(d.Snippets))
	}
	return v, nil
}

// largeWrite is a request that writes a version, or with the zero version deletes the document. All its attempts have
// the same idempotency key.
type largeWrite struct {
	id, key string
	version LargeVersion
	way     largeWay
	// outcome is OK, Failed or Unknown, and "" before the first attempt has ended.
	outcome Outcome
	// call is when the first attempt began, and acknowledged, if the outcome is OK, when it became known.
	call, acknowledged int64
	lastError          error
}

// largeRead is what a read, or the response to a write, has shown of a large document.
type largeRead struct {
	id, by   string
	version  LargeVersion
	revision uint64 // 0 if it isn't shown
	// linearizable means that the read must reflect the writes that were acknowledged before call.
	linearizable   bool
	call, returned int64
}

// checkLarge compares reads of large documents with all writes. Writes to one document may overlap.
func checkLarge(writes []*largeWrite, reads []largeRead) (found Violations) {
	revisions := map[LargeVersion]uint64{}
	for _, r := range reads {
		// The document is absent before the first write.
		sources := []*largeWrite{{id: r.id, outcome: OK, acknowledged: math.MinInt64}}
		sources = slices.DeleteFunc(append(sources, writes...), func(w *largeWrite) bool {
			return w.id != r.id || w.version != r.version
		})
		mayBeCurrent := func(w *largeWrite) bool {
			return w.outcome != Failed && w.call <= r.returned && !isReplaced(w, writes, r.call)
		}
		switch {
		case len(sources) == 0:
			found.Add("large_whole", r.id, "%s shows %v, which nobody wrote", r.by, r.version)
		case sources[0].outcome == Failed:
			found.Add("large_refused", r.id, "%s shows %v, which was refused: %v", r.by, r.version,
				sources[0].lastError)
		case r.linearizable && !slices.ContainsFunc(sources, mayBeCurrent):
			found.Add("large_lost", r.id, "%s shows %v at %v, when a later write was acknowledged",
				r.by, r.version, time.Duration(r.call))
		}
		// A version with two revisions was applied twice.
		if first := revisions[r.version]; first == 0 {
			revisions[r.version] = r.revision
		} else if r.revision != 0 && r.revision != first {
			found.Add("large_once", r.id, "%s shows %v with revision %d, and it had %d",
				r.by, r.version, r.revision, first)
		}
	}
	return found
}

// isReplaced reports whether another write has certainly replaced w before a time.
func isReplaced(w *largeWrite, writes []*largeWrite, before int64) bool {
	if w.outcome != OK {
		return false // if its outcome is unknown, it may be applied after any other write
	}
	return slices.ContainsFunc(writes, func(later *largeWrite) bool {
		if later.outcome != OK || later.id != w.id {
			return false
		}
		return w.acknowledged < later.call && later.acknowledged < before
	})
}
