package tokenizer

import (
	"container/heap"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"strings"
)

// bpeDefinition has the settings that only a BPE model has.
type bpeDefinition struct {
	Merges       []mergeDefinition `json:"merges"`
	Dropout      float64           `json:"dropout"`
	Suffix       string            `json:"end_of_word_suffix"`
	IgnoreMerges bool              `json:"ignore_merges"`
}

// mergeDefinition is two tokens. Older files have them in one string, with a space between them.
type mergeDefinition [2]string

func (m *mergeDefinition) UnmarshalJSON(data []byte) error {
	if data[0] == '[' {
		return json.Unmarshal(data, (*[2]string)(m))
	}
	var both string
	err := json.Unmarshal(data, &both)
	m[0], m[1], _ = strings.Cut(both, " ")
	return err
}

// bpe is byte-level byte-pair encoding, as in GPT-2: a word starts as its bytes, and adjacent tokens are merged in the
// order in which the merges were learned. Every text has tokens, so there is no unknown token.
type bpe struct {
	bytes  [256]int32 // the token of each byte
	merges map[[2]int32]merge
}

type merge struct{ rank, id int32 }

// noToken is an id that no token has.
const noToken = -1

// byteLetters returns the printable character that stands for each byte in a byte-level vocabulary. A byte that is
// printable in Latin-1 stands for itself, and the others get the characters from U+0100 on.
func byteLetters() (all [256]rune) {
	next := rune(256)
	for b := range rune(256) {
		const noBreakSpace, softHyphen = 0xa0, 0xad
		invisible := b <= ' ' || b >= 0x7f && b <= noBreakSpace || b == softHyphen
		all[b] = b
		if invisible {
			all[b] = next
			next++
		}
	}
	return all
}

func newBPE(d *modelDefinition, ids int) (*bpe, error) {
	for option, set := range map[string]bool{
		"dropout": d.Dropout != 0, "continuing_subword_prefix": d.Prefix != "", "end_of_word_suffix": d.Suffix != "",
		"ignore_merges": d.IgnoreMerges,
	} {
		if set {
			return nil, fmt.Errorf("the option %s of BPE is not supported", option)
		}
	}
	var vocabulary map[string]int32
	if err := json.Unmarshal(d.Vocabulary, &vocabulary); err != nil {
		return nil, fmt.Errorf("the vocabulary: %w", err)
	}
	b := &bpe{merges: make(map[[2]int32]merge, len(d.Merges))}
	for value, letter := range byteLetters() {
		id, ok := vocabulary[string(letter)]
		// tokenize makes each text valid UTF-8, so a vocabulary may lack the bytes that never occur in UTF-8.
		inUTF8 := value != 0xc0 && value != 0xc1 && value < 0xf5
		if inUTF8 && !ok {
			return nil, fmt.Errorf("the vocabulary has no token for the byte %#02x", value)
		}
		b.bytes[value] = id
	}
	for _, id := range vocabulary {
		if err := checkID(id, ids); err != nil {
			return nil, err
		}
	}
	for rank, pair := range d.Merges {
		left, hasLeft := vocabulary[pair[0]]
		right, hasRight := vocabulary[pair[1]]
		merged, hasMerged := vocabulary[pair[0]+pair[1]]
		if !hasLeft || !hasRight || !hasMerged {
			return nil, fmt.Errorf("the merge %q has a token that is not in the vocabulary", pair)
		}
		b.merges[[2]int32{left, right}] = merge{rank: int32(rank), id: merged}
	}
	return b, nil
}

var errNotByteLevel = errors.New(`the tokenizer "BPE" and the pre-tokenizer "ByteLevel" are only supported together`)

// tokens yields nothing. It only serves to find the scripts that a model can read, and bytes can spell any script.
func (b *bpe) tokens() iter.Seq[string] { return func(func(string) bool) {} }
func (b *bpe) unknownID() int32         { return noToken }

// symbol is a token in a linked list, at the index of its first byte.
type symbol struct {
	id             int32 // noToken once it is merged into the previous one
	previous, next int
}

// appendIDs keeps the possible merges in a heap, so that a long word doesn't take quadratic time.
func (b *bpe) appendIDs(ids []int32, word string) []int32 {
	symbols := make([]symbol, len(word))
	for i := range symbols {
		symbols[i] = symbol{id: b.bytes[word[i]], previous: i - 1, next: i + 1}
	}
	mergeAt := func(at int) (m merge, ok bool) {
		if at >= 0 && symbols[at].next < len(symbols) {
			m, ok = b.merges[[2]int32{symbols[at].id, symbols[symbols[at].next].id}]
		}
		return m, ok
	}
	var queue candidates
	consider := func(at int) {
		if m, ok := mergeAt(at); ok {
			heap.Push(&queue, candidate{m, at})
		}
	}
	for at := range symbols {
		consider(at)
	}
	for len(queue) > 0 {
		c := heap.Pop(&queue).(candidate)
		if m, ok := mergeAt(c.at); !ok || m != c.merge {
			continue // the candidate is stale: an earlier merge has taken one of its two symbols
		}
		left := &symbols[c.at]
		right := &symbols[left.next]
		left.id = c.id
		left.next = right.next
		right.id = noToken
		if left.next < len(symbols) {
			symbols[left.next].previous = c.at
		}
		consider(left.previous)
		consider(c.at)
	}
	for at := 0; at < len(symbols); at = symbols[at].next {
		ids = append(ids, symbols[at].id)
	}
	return ids
}

// candidate is a merge of the symbol at an index with the next one.
type candidate struct {
	merge
	at int
}

// candidates is a heap with the lowest rank first, and of those the leftmost.
type candidates []candidate

func (c candidates) Len() int      { return len(c) }
func (c candidates) Swap(i, j int) { c[i], c[j] = c[j], c[i] }
func (c *candidates) Push(x any)   { *c = append(*c, x.(candidate)) }

func (c candidates) Less(i, j int) bool {
	if c[i].rank != c[j].rank {
		return c[i].rank < c[j].rank
	}
	return c[i].at < c[j].at
}

func (c *candidates) Pop() any {
	last := (*c)[len(*c)-1]
	*c = (*c)[:len(*c)-1]
	return last
}
