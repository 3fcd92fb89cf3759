package mcpserver

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const (
	// maxResultBytes bounds the JSON of every result. Claude Code withholds a result of 50,000 characters, and Codex
	// cuts out the middle of one with more than about 10,000 tokens.
	maxResultBytes = 35_000
	// minPartBytes is the size below which a text, title or metadata isn't shortened. Lists lose entries instead.
	minPartBytes = 1_500
)

// encode returns a value as JSON. The model reads that text, and should see "<" in code as it was remembered.
func encode(value any) []byte {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // the outputs' types always encode, and the node has checked the metadata
	return bytes.TrimSpace(text.Bytes())
}

// fit returns a tool's output as JSON of at most size bytes, and how many entries of each list that keeps. It shortens
// the longest texts and metadata first, and then the longest lists. It works on the JSON, so that it needn't know the
// outputs' types, and no new field escapes it.
func fit(out any, size int) (encoded []byte, entries int) {
	encoded = encode(out)
	s := shortener{partBytes: size, entries: size}
	if len(encoded) <= size {
		return encoded, s.entries
	}
	var result map[string]any
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber() // a float would round the large numbers in metadata
	_ = decoder.Decode(&result)
	note, _ := result["note"].(string)
	for len(encoded) > size && s.entries > 1 {
		if s.partBytes > minPartBytes {
			s.partBytes = max(s.partBytes*3/4, minPartBytes)
		} else {
			s.entries = max(s.longestList-max(s.longestList/8, 1), 1)
		}
		s.longestList = 0
		s.shorten(result)
		result["note"] = s.explain(note)
		encoded = encode(result)
	}
	return encoded, s.entries
}

// shortener shortens decoded JSON in place, and records what it has done.
type shortener struct {
	partBytes, entries             int
	longestList                    int
	cutText, cutMetadata, cutLists bool
}

func (s *shortener) shorten(object map[string]any) {
	for name, value := range object {
		switch v := value.(type) {
		case string:
			// The text of read has no id beside it. It fits already, and next continues exactly after it.
			if name == "text" && object["id"] == nil || name != "text" && name != "title" {
				continue
			}
			if short := beginning(v, s.partBytes); short != v && name == "title" {
				object[name] = short + "…"
			} else if short != v {
				object[name], object["partial"], s.cutText = short, true, true
			}
		case []any:
			s.cutLists = s.cutLists || len(v) > s.entries
			v = v[:min(len(v), s.entries)]
			object[name], s.longestList = v, max(s.longestList, len(v))
			for _, entry := range v {
				if inner, ok := entry.(map[string]any); ok {
					s.shorten(inner)
				}
			}
		case map[string]any:
			if name != "metadata" && name != "inherited" {
				s.shorten(v)
			} else if keepShortFields(v, s.partBytes) {
				object[name+"_shortened"], s.cutMetadata = true, true
			}
		}
	}
}

// explain adds to a result's note what the result lacks.
func (s *shortener) explain(note string) string {
	n := notes{Note: note}
	// A long note has a sentence for each of many memories. Those about the whole call follow, so its end must stay.
	if first := beginning(note, s.partBytes); len(note) > len(first)+minPartBytes {
		n.Note = first + " […] " + strings.ToValidUTF8(note[len(note)-minPartBytes:], "")
	}
	if s.cutText {
		n.note(`long texts were shortened, and have "partial": true`)
	}
	if s.cutMetadata {
		n.note("of large metadata, this result shows only its short fields")
	}
	if s.cutLists {
		n.note(fmt.Sprintf("this result has room for only the first %d entries of a list", s.entries))
	}
	return n.Note
}

// keepShortFields deletes fields from metadata, so that the rest have at most room bytes. It reports whether it did.
func keepShortFields(metadata map[string]any, room int) (deleted bool) {
	for _, name := range slices.Sorted(maps.Keys(metadata)) {
		if size := len(encode(name)) + len(encode(metadata[name])) + len(":,"); size <= room {
			room -= size
		} else {
			delete(metadata, name)
			deleted = true
		}
	}
	return deleted
}

// beginning returns about as much of a text as takes size bytes in JSON, where a control character takes up to six.
func beginning(text string, size int) string {
	for limit := size; ; {
		if len(text) > limit {
			text = strings.ToValidUTF8(text[:limit], "") // drops the last character if it was split
		}
		encoded := len(encode(text)) - len(`""`)
		if encoded <= size {
			return text
		}
		limit = len(text) * size / encoded
	}
}
