package berttest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
)

const (
	// LongPositions is the token limit of the models of Of. It is above that of BERT's published models.
	LongPositions = 700
	// modernLayers gives ModernBERT a global layer between local ones, and a local one at the end.
	modernLayers = 5
)

// Of returns an encoder with mean pooling, or a cross-encoder, of the architecture "xlm-roberta", "mpnet" or
// "modernbert". Hugging Face's libraries load it too. It has BERT's vocabulary, with [PAD] as the token 1.
func Of(architecture string, crossEncoder bool) *Model {
	m := Encoder(1)
	m.random = rand.New(rand.NewPCG(2, 0))
	definition := m.Files["tokenizer.json"].(Object)
	vocabulary := definition["model"].(Object)["vocab"].(map[string]int)
	// [PAD] takes the id of [CLS], which takes that of the last token, so the vocabulary keeps its size.
	vocabulary["[PAD]"] = 1
	vocabulary["[CLS]"] = vocabulary["##."]
	delete(vocabulary, "##.")
	definition["normalizer"] = nil
	definition["added_tokens"] = []Object{{
		"id": 1, "content": "[PAD]", "special": true,
		"normalized": false, "single_word": false, "lstrip": false, "rstrip": false,
	}}
	definition["post_processor"] = Object{
		"type": "RobertaProcessing", "cls": []any{"[CLS]", vocabulary["[CLS]"]}, "sep": []any{"[SEP]", 2},
		"trim_offsets": true, "add_prefix_space": false,
	}
	delete(m.Files, "sentence_bert_config.json")
	maps.Copy(m.Config(), Object{"model_type": architecture, "pad_token_id": 1, "layer_norm_eps": 1e-5})

	var class, prefix string
	var addHead func()
	switch architecture {
	case "xlm-roberta":
		class = "XLMRoberta"
		prefix = "roberta."
		addHead = m.addRoBERTaHead
		m.addRoBERTaPositions()
	case "mpnet":
		class = "MPNet"
		prefix = "mpnet."
		addHead = m.addRoBERTaHead
		m.addRoBERTaPositions()
		m.makeMPNet()
	case "modernbert":
		class = "ModernBert"
		prefix = "model."
		addHead = m.addModernBERTHead
		m.makeModernBERT(crossEncoder)
	}
	m.Config()["architectures"] = []string{class + "Model"}
	if crossEncoder {
		m.rename(func(name string) string { return prefix + name })
		addHead()
		m.Config()["architectures"] = []string{class + "ForSequenceClassification"}
		m.Config()["id2label"] = Object{"0": "LABEL_0"}
		delete(m.Files, "modules.json")
	}
	return m
}

func (m *Model) rename(to func(name string) string) {
	renamed := map[string]Tensor{}
	for name, tensor := range m.Tensors {
		renamed[to(name)] = tensor
	}
	m.Tensors = renamed
}

// addRoBERTaPositions adds two more positions than tokens fit, because they are numbered from the id of [PAD] plus 1.
func (m *Model) addRoBERTaPositions() {
	m.Config()["max_position_embeddings"] = LongPositions + 2
	m.add("embeddings.position_embeddings.weight", 0, 0.3, LongPositions+2, Hidden)
}

func (m *Model) addRoBERTaHead() {
	m.addLinear("classifier.dense", Hidden, Hidden)
	m.addLinear("classifier.out_proj", Hidden, 1)
}

func (m *Model) makeMPNet() {
	m.rename(strings.NewReplacer("self.query", "attn.q", "self.key", "attn.k", "self.value", "attn.v",
		"attention.output.dense", "attention.attn.o", "attention.output.LayerNorm", "attention.LayerNorm").Replace)
	delete(m.Tensors, "embeddings.token_type_embeddings.weight")
	m.add("encoder.relative_attention_bias.weight", 0, 2, 32, Heads)
}

// makeModernBERT replaces all tensors. Published models have no biases; with all set, this one has every bias, and
// its settings in the form of transformers 5.
func (m *Model) makeModernBERT(all bool) {
	m.Tensors = map[string]Tensor{"embeddings.tok_embeddings.weight": m.Tensors["embeddings.word_embeddings.weight"]}
	maps.Copy(m.Config(), Object{
		"num_hidden_layers": modernLayers, "max_position_embeddings": LongPositions, "local_attention": 20,
		"attention_bias": all, "mlp_bias": all, "norm_bias": all, "classifier_bias": all,
		"position_embedding_type": "relative_key_query", // published files have it, and it means nothing
	})
	if all {
		const global, local = "full_attention", "sliding_attention"
		m.Config()["layer_types"] = []string{local, global, local, local, global}
		m.Config()["rope_parameters"] = Object{
			global: Object{"rope_type": "default", "rope_theta": 5000.0},
			local:  Object{"rope_type": "default", "rope_theta": 100.0},
		}
	} else {
		maps.Copy(m.Config(), Object{"global_rope_theta": 80000, "local_rope_theta": 500})
	}
	m.addNorm("embeddings.norm")
	m.addNorm("final_norm")
	for i := range modernLayers {
		layer := fmt.Sprintf("layers.%d.", i)
		if i > 0 {
			m.addNorm(layer + "attn_norm")
		}
		m.addLinear(layer+"attn.Wqkv", Hidden, 3*Hidden)
		m.addLinear(layer+"attn.Wo", Hidden, Hidden)
		m.addNorm(layer + "mlp_norm")
		m.addLinear(layer+"mlp.Wi", Hidden, 2*Intermediate)
		m.addLinear(layer+"mlp.Wo", Intermediate, Hidden)
	}
	maps.DeleteFunc(m.Tensors, func(name string, _ Tensor) bool { return !all && strings.HasSuffix(name, ".bias") })
}

func (m *Model) addModernBERTHead() {
	m.addLinear("head.dense", Hidden, Hidden)
	m.addNorm("head.norm")
	m.addLinear("classifier", Hidden, 1)
}
