package postgres

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// generator makes the same documents and queries in every run.
type generator struct {
	corpus *corpus
	next   int // the first word of the next snippet
	random *rand.Rand
	space  *vectorSpace
}

func newGenerator(c *corpus) *generator {
	random := rand.New(rand.NewPCG(1, 1))
	return &generator{corpus: c, random: random, space: newVectorSpace(random)}
}

// shape is the size of a document.
type shape struct{ snippets, characters int }

func ownerName(number int) string { return fmt.Sprint("a", number) }

func (g *generator) document(owner int, id string, s shape) document {
	d := document{owner: ownerName(owner), id: id, vectors: g.space.vectors(s.snippets)}
	for range s.snippets {
		d.texts = append(d.texts, g.text(s.characters))
	}
	return d
}

// text returns the next words of the corpus, with about that many characters. At its end, the corpus starts again.
func (g *generator) text(characters int) string {
	var words []string
	for length := 0; length < characters-3; {
		word := g.corpus.words[g.next%len(g.corpus.words)]
		g.next++
		words = append(words, word)
		length += len(word) + 1
	}
	return strings.Join(words, " ")
}

// memories returns 25 sessions of ten snippets for each owner. The owners write in turn.
func (g *generator) memories(owners int) []document {
	var docs []document
	for session := range 25 {
		id := fmt.Sprint("session-", session)
		for owner := range owners {
			docs = append(docs, g.document(owner, id, shape{snippets: 10, characters: 250}))
		}
	}
	return docs
}

func (g *generator) question() string {
	return g.corpus.questions[g.random.IntN(len(g.corpus.questions))]
}

func (g *generator) vector() vector { return g.space.vectors(1)[0] }

// firstWords returns the beginning of a snippet, as a query that must find it.
func firstWords(text string) string {
	words := strings.Fields(text)
	return strings.Join(words[:min(len(words), 14)], " ")
}
