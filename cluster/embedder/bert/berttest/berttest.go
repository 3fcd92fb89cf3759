// Package berttest writes tiny BERT models with random weights, in the files that real models are published in.
package berttest

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// The sizes of the models. Few are multiples of a vector register's width, so that the kernels need their padding.
const (
	Layers       = 2
	Hidden       = 72
	Heads        = 2
	Intermediate = 101
	Positions    = 300
	// MaxTokens is the token limit of an encoder. That of a cross-encoder is Positions.
	MaxTokens = 64
)

// Model is a model that a test may change before it writes it. Each letter, digit and full stop is a token.
type Model struct {
	// Files has the content of each JSON file.
	Files   map[string]any
	Tensors map[string]Tensor

	random *rand.Rand
}

// Tensor is an array of weights in row-major order.
type Tensor struct {
	Shape  []int
	Values []float32
}

// Object is a JSON object.
type Object = map[string]any

// Encoder returns a sentence-transformers model with mean pooling and normalization.
func Encoder(seed uint64) *Model {
	m := newModel(seed, "BertModel", "")
	m.Files["modules.json"] = []Object{
		{"path": "", "type": "sentence_transformers.models.Transformer"},
		{"path": "1_Pooling", "type": "sentence_transformers.models.Pooling"},
		{"path": "2_Normalize", "type": "sentence_transformers.models.Normalize"},
	}
	m.Files["1_Pooling/config.json"] = Object{"pooling_mode_mean_tokens": true, "pooling_mode_cls_token": false}
	m.Files["sentence_bert_config.json"] = Object{"max_seq_length": MaxTokens}
	return m
}

// Static returns a Model2Vec model.
func Static(seed uint64) *Model {
	m := newModel(seed, "StaticModel", "")
	m.Files["config.json"] = Object{"model_type": "model2vec", "normalize": true}
	m.Tensors = map[string]Tensor{"embeddings": m.Tensors["embeddings.word_embeddings.weight"]}
	return m
}

// CrossEncoder returns a reranking model.
func CrossEncoder(seed uint64) *Model {
	m := newModel(seed, "BertForSequenceClassification", "bert.")
	m.addLinear("bert.pooler.dense", Hidden, Hidden)
	m.addLinear("classifier", Hidden, 1)
	return m
}

// Config returns the content of config.json.
func (m *Model) Config() Object { return m.Files["config.json"].(Object) }

func newModel(seed uint64, architecture, prefix string) *Model {
	vocabulary := map[string]int{"[UNK]": 0, "[CLS]": 1, "[SEP]": 2}
	for _, r := range "abcdefghijklmnopqrstuvwxyz0123456789." {
		for _, token := range []string{string(r), "##" + string(r)} {
			id := len(vocabulary)
			vocabulary[token] = id
		}
	}
	m := &Model{Tensors: map[string]Tensor{}, random: rand.New(rand.NewPCG(seed, 0))}
	m.Files = map[string]any{
		"config.json": Object{
			"model_type": "bert", "architectures": []string{architecture}, "vocab_size": len(vocabulary),
			"num_hidden_layers": Layers, "hidden_size": Hidden, "num_attention_heads": Heads,
			"intermediate_size": Intermediate, "max_position_embeddings": Positions,
		},
		"tokenizer.json": Object{
			"normalizer":     Object{"type": "BertNormalizer", "clean_text": true, "lowercase": true},
			"pre_tokenizer":  Object{"type": "BertPreTokenizer"},
			"post_processor": Object{"type": "BertProcessing", "cls": []any{"[CLS]", 1}, "sep": []any{"[SEP]", 2}},
			"model": Object{
				"type": "WordPiece", "vocab": vocabulary, "unk_token": "[UNK]", "continuing_subword_prefix": "##",
				"max_input_chars_per_word": 100,
			},
		},
	}
	m.add(prefix+"embeddings.word_embeddings.weight", 0, 1, len(vocabulary), Hidden)
	m.add(prefix+"embeddings.position_embeddings.weight", 0, 0.3, Positions, Hidden)
	m.add(prefix+"embeddings.token_type_embeddings.weight", 0, 0.3, 2, Hidden)
	m.addNorm(prefix + "embeddings.LayerNorm")
	for i := range Layers {
		layer := fmt.Sprintf("%sencoder.layer.%d.", prefix, i)
		for _, name := range []string{"self.query", "self.key", "self.value", "output.dense"} {
			m.addLinear(layer+"attention."+name, Hidden, Hidden)
		}
		m.addNorm(layer + "attention.output.LayerNorm")
		m.addLinear(layer+"intermediate.dense", Hidden, Intermediate)
		m.addLinear(layer+"output.dense", Intermediate, Hidden)
		m.addNorm(layer + "output.LayerNorm")
	}
	return m
}

func (m *Model) add(name string, mean, deviation float64, shape ...int) {
	size := 1
	for _, n := range shape {
		size *= n
	}
	values := make([]float32, size)
	for i := range values {
		values[i] = float32(mean + deviation*m.random.NormFloat64())
	}
	m.Tensors[name] = Tensor{Shape: shape, Values: values}
}

func (m *Model) addLinear(name string, inputs, outputs int) {
	m.add(name+".weight", 0, 1/math.Sqrt(float64(inputs)), outputs, inputs)
	m.add(name+".bias", 0, 0.1, outputs)
}

func (m *Model) addNorm(name string) {
	m.add(name+".weight", 1, 0.1, Hidden)
	m.add(name+".bias", 0, 0.1, Hidden)
}

// Write writes the model into a new temporary folder with the name "tiny", and returns its path.
func (m *Model) Write(tb testing.TB) string {
	tb.Helper()
	folder := filepath.Join(tb.TempDir(), "tiny")
	files := map[string][]byte{"model.safetensors": m.safetensors(tb)}
	for name, content := range m.Files {
		files[name] = marshal(tb, content)
	}
	for name, content := range files {
		path := filepath.Join(folder, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			tb.Fatal(err)
		}
		if err := os.WriteFile(path, content, 0o644); err != nil {
			tb.Fatal(err)
		}
	}
	return folder
}

func (m *Model) safetensors(tb testing.TB) []byte {
	tb.Helper()
	header := Object{"__metadata__": Object{"format": "pt"}}
	var data []byte
	for _, name := range slices.Sorted(maps.Keys(m.Tensors)) {
		tensor := m.Tensors[name]
		start := len(data)
		for _, v := range tensor.Values {
			data = binary.LittleEndian.AppendUint32(data, math.Float32bits(v))
		}
		header[name] = Object{"dtype": "F32", "shape": tensor.Shape, "data_offsets": []int{start, len(data)}}
	}
	text := marshal(tb, header)
	return slices.Concat(binary.LittleEndian.AppendUint64(nil, uint64(len(text))), text, data)
}

func marshal(tb testing.TB, value any) []byte {
	tb.Helper()
	text, err := json.Marshal(value)
	if err != nil {
		tb.Fatal(err)
	}
	return text
}
