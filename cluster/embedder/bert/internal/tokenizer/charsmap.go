package tokenizer

import (
	"encoding/binary"
	"errors"
	"strings"

	"github.com/clipperhouse/uax29/v2/graphemes"
)

// charsMap is SentencePiece's precompiled normalization, usually a variant of NFKC. It is stored as the size of a
// trie in 4 bytes, the trie, and the replacements, each of which ends with a zero byte. The trie is a double array in
// the format of the library darts-clone, and maps a string to the offset of its replacement.
type charsMap struct {
	trie         []unit
	replacements string
}

// unit is a node of the trie, or the value of one. In a node, bits 0 to 7 are the label, bit 8 says that it has a
// value, and bits 10 to 31 are the offset, which is shifted left by 8 if bit 9 is set. A value has bit 31 set, so that
// its label matches no byte.
type unit uint32

func (u unit) label() uint32  { return uint32(u) & (1<<31 | 0xff) }
func (u unit) hasValue() bool { return u&(1<<8) != 0 }
func (u unit) offset() uint32 { return uint32(u) >> 10 << (u & (1 << 9) >> 6) }
func (u unit) value() int     { return int(u &^ (1 << 31)) }

// maxClusterBytes is the longest grapheme cluster that is looked up as a whole.
const maxClusterBytes = 5

func newCharsMap(data []byte) (*charsMap, error) {
	if len(data) < 4 || int(binary.LittleEndian.Uint32(data)) > len(data)-4 {
		return nil, errors.New("the normalizer's precompiled_charsmap is truncated")
	}
	size := binary.LittleEndian.Uint32(data)
	data = data[4:]
	m := &charsMap{trie: make([]unit, size/4), replacements: string(data[size:])}
	for i := range m.trie {
		m.trie[i] = unit(binary.LittleEndian.Uint32(data[4*i:]))
	}
	return m, nil
}

// normalize follows the tokenizers library and not SentencePiece itself, because the models were trained with the
// former: a short grapheme cluster is replaced as a whole by its shortest match, and others character by character.
func (m *charsMap) normalize(text string) string {
	var b strings.Builder
	b.Grow(len(text))
	for clusters := graphemes.FromString(text); clusters.Next(); {
		cluster := clusters.Value()
		if len(cluster) <= maxClusterBytes {
			if replacement, ok := m.find(cluster); ok {
				b.WriteString(replacement)
				continue
			}
		}
		for _, r := range cluster {
			if replacement, ok := m.find(string(r)); ok {
				b.WriteString(replacement)
			} else {
				b.WriteRune(r)
			}
		}
	}
	return b.String()
}

// find returns the replacement for the shortest prefix of key that has one.
func (m *charsMap) find(key string) (replacement string, ok bool) {
	// A node's index XOR its offset is its base. Its value is at the base, and the child for a byte at base XOR byte.
	at := m.unit(0).offset()
	for i := 0; i < len(key) && key[i] != 0; i++ {
		at ^= uint32(key[i])
		node := m.unit(at)
		if node.label() != uint32(key[i]) {
			break
		}
		at ^= node.offset()
		if node.hasValue() {
			start := min(m.unit(at).value(), len(m.replacements))
			replacement, _, _ = strings.Cut(m.replacements[start:], "\x00")
			return replacement, true
		}
	}
	return "", false
}

// unit returns 0, which matches nothing, where a damaged trie points beyond its end.
func (m *charsMap) unit(at uint32) unit {
	if int(at) >= len(m.trie) {
		return 0
	}
	return m.trie[at]
}
