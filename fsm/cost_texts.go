package fsm

import (
	"math/rand/v2"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The text index keeps all texts of a commit in memory, and their length says little about how much that takes: see
// storage.IndexGrowth. The texts within a command are bounded by the size of a log entry. For those that come from the
// state, an estimate indexes a sample.

const (
	// Up to unsampledBytes of text aren't worth a sample. Each of their bytes counts as unsampledGrowth bytes.
	unsampledBytes  = 1 << 20
	unsampledGrowth = 12
	// A sample has sampleWindows pieces of windowBytes, at equal distances from a random start (systematic sampling).
	sampleWindows = 32
	windowBytes   = 16 << 10
	// titleGrowth is what a byte of a title takes in the index, for each snippet of its document.
	titleGrowth = 3
)

// textSource says how long some text is, and where it is: in a chunk, in the command, or else under a snippet number.
type textSource struct {
	bytes    int
	chunkKey string
	content  string
	coll     uint32
	number   uint64
}

// reindexedBytes returns by how much the text index grows with e.reindexed.
func (e *estimate) reindexedBytes() int {
	total := 0
	for _, text := range e.reindexed {
		total += text.bytes
	}
	if total <= unsampledBytes {
		return unsampledGrowth * total
	}
	var halves [2][]string
	stride := total / sampleWindows
	start := rand.IntN(stride - windowBytes + 1)
	for i := range sampleWindows {
		halves[i%2] = append(halves[i%2], e.window(start+i*stride)...)
	}
	analyzer := snippet.AnalyzerStandard
	if e.coll != nil {
		analyzer = e.coll.Analyzer
	}
	growth, err := storage.IndexGrowth(analyzer, halves[0], halves[1])
	e.ok(err)
	return int(growth * float64(total))
}

// window returns the pieces of the texts that are within windowBytes from an offset into all of e.reindexed.
func (e *estimate) window(offset int) (pieces []string) {
	left := windowBytes
	for _, source := range e.reindexed {
		if offset >= source.bytes {
			offset -= source.bytes
			continue
		}
		for _, text := range e.readTexts(source) {
			from := min(offset, len(text))
			to := min(from+left, len(text))
			offset -= from
			left -= to - from
			if to > from {
				// The piece is copied, so that the sample doesn't keep a long text in memory.
				pieces = append(pieces, strings.Clone(strings.ToValidUTF8(text[from:to], "")))
			}
		}
		if left == 0 {
			break
		}
	}
	return pieces
}

func (e *estimate) readTexts(source textSource) (texts []string) {
	switch {
	case source.chunkKey != "":
		for _, s := range e.readChunk(source) {
			texts = append(texts, s.GetSnippet().GetContent())
		}
		return texts
	case source.content != "":
		return []string{source.content}
	}
	_, content, err := e.view.Text(source.coll, source.number)
	e.ok(err)
	return []string{content}
}

// readChunk returns the snippets in a chunk of a large put or of a moving document, or none if the chunk is missing.
func (e *estimate) readChunk(source textSource) (snippets []*command.MovedSnippet) {
	row, err := e.view.System(source.chunkKey)
	e.ok(err)
	if strings.HasPrefix(source.chunkKey, stagedPrefix) {
		var chunk command.StageSnippets
		e.ok(proto.Unmarshal(row, &chunk))
		return chunk.GetSnippets()
	}
	var chunk command.StageChunk
	e.ok(proto.Unmarshal(row, &chunk))
	for _, s := range chunk.GetSnippets() {
		snippets = append(snippets, &command.MovedSnippet{Snippet: s})
	}
	return snippets
}
