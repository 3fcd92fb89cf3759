package tokenizer

import (
	"errors"
	"fmt"
	"slices"
)

type postProcessorDefinition struct {
	Type string `json:"type"`

	// TemplateProcessing
	Single  []templateItem                   `json:"single"`
	Pair    []templateItem                   `json:"pair"`
	Special map[string]struct{ IDs []int32 } `json:"special_tokens"`

	// BertProcessing and RobertaProcessing: each is a token and its id.
	CLS [2]any `json:"cls"`
	SEP [2]any `json:"sep"`
}

type templateItem struct {
	SpecialToken, Sequence *struct {
		ID   string `json:"id"`
		Type int32  `json:"type_id"`
	}
}

// template is the layout of an input, such as [CLS] A [SEP] B [SEP].
type template []slot

// slot is a special token, or one of the texts.
type slot struct {
	text      string // "A" or "B"; empty for a special token
	id        int32
	tokenType int32
}

func newTemplates(d *postProcessorDefinition, ids, types int) (single, pair template, err error) {
	switch d.Type {
	case "TemplateProcessing":
		single = d.template(d.Single)
		pair = d.template(d.Pair)
	case "BertProcessing", "RobertaProcessing":
		cls, _ := d.CLS[1].(float64)
		sep, _ := d.SEP[1].(float64)
		single = template{{id: int32(cls)}, {text: "A"}, {id: int32(sep)}}
		pair = slices.Concat(single, template{{text: "B", tokenType: 1}, {id: int32(sep), tokenType: 1}})
		if d.Type == "RobertaProcessing" { // two separators between the texts, and a single token type
			pair = slices.Concat(single, template{{id: int32(sep)}, {text: "B"}, {id: int32(sep)}})
		}
	default:
		return nil, nil, fmt.Errorf("the post-processor %q is not supported", d.Type)
	}
	if !single.isBERTLike("A") || !pair.isBERTLike("AB") {
		return nil, nil, errors.New("the post-processor's template is not that of a BERT model")
	}
	for _, t := range []template{single, pair} {
		for i, s := range t {
			if err := checkID(s.id, ids); err != nil {
				return nil, nil, err
			}
			t[i].tokenType = min(max(s.tokenType, 0), int32(types-1)) // some models have a single type
		}
	}
	return single, pair, nil
}

func (d *postProcessorDefinition) template(items []templateItem) (t template) {
	for _, item := range items {
		if text := item.Sequence; text != nil {
			t = append(t, slot{text: text.ID, tokenType: text.Type})
		} else if token := item.SpecialToken; token != nil {
			for _, id := range d.Special[token.ID].IDs {
				t = append(t, slot{id: id, tokenType: token.Type})
			}
		}
	}
	return t
}

// maxSpecial is the most special tokens in a template: <s> A </s></s> B </s>.
const maxSpecial = 4

// isBERTLike reports whether a template has the given texts, and a few special tokens. With at least one of those, even
// an empty text has a token; with at most maxSpecial, the lowest token limit leaves room for text.
func (t template) isBERTLike(texts string) bool {
	return t.texts() == texts && t.special() >= 1 && t.special() <= maxSpecial
}

// texts returns the names of the template's texts, in order.
func (t template) texts() (names string) {
	for _, s := range t {
		names += s.text
	}
	return names
}

// special returns the number of special tokens.
func (t template) special() (n int) {
	for _, s := range t {
		if s.text == "" {
			n++
		}
	}
	return n
}

func (t template) fill(a, b []int32) Encoding {
	size := len(t) + len(a) + len(b)
	e := Encoding{IDs: make([]int32, 0, size), Types: make([]int32, 0, size)}
	for _, s := range t {
		switch s.text {
		case "A":
			e.IDs = append(e.IDs, a...)
		case "B":
			e.IDs = append(e.IDs, b...)
		default:
			e.IDs = append(e.IDs, s.id)
		}
		for len(e.Types) < len(e.IDs) {
			e.Types = append(e.Types, s.tokenType)
		}
	}
	return e
}
