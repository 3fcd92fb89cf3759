package tokenizer

import "slices"

// AsRoberta changes a byte-level definition as the class RobertaTokenizer of transformers does: its own setting decides
// whether a text gets a space before its first word.
func (d *Definition) AsRoberta(prefixSpace bool) {
	if d.PreTokenizer != nil && d.PreTokenizer.Type == "ByteLevel" {
		d.PreTokenizer.AddPrefix = &prefixSpace
	}
}

// AsXLMRoberta changes a Unigram definition as the class XLMRobertaTokenizer of transformers 5 does: it keeps only
// SentencePiece's own normalization, and splits at all white space. Published files differ in how they treat spaces,
// because they were converted by different versions of that library.
func (d *Definition) AsXLMRoberta(prefixSpace bool) {
	if d.Model.UnknownID == nil {
		return // it is not Unigram, or it lacks unk_id and New refuses it
	}
	steps := []*normalizerDefinition{d.Normalizer}
	if d.Normalizer != nil {
		steps = append(steps, d.Normalizer.Normalizers...)
	}
	steps = slices.DeleteFunc(steps, func(n *normalizerDefinition) bool { return n == nil || n.Type != "Precompiled" })
	d.Normalizer = &normalizerDefinition{Type: "Sequence", Normalizers: steps}
	d.PreTokenizer = &preTokenizerDefinition{Type: "Sequence", PreTokenizers: []*preTokenizerDefinition{
		{Type: "WhitespaceSplit"}, {Type: "Metaspace", Replacement: "▁", AddPrefix: &prefixSpace},
	}}
}
