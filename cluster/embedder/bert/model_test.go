package bert

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
)

type object = berttest.Object

func load(t *testing.T, model *berttest.Model) *Encoder {
	t.Helper()
	e, err := LoadEncoder(t.Context(), open(t, model.Write(t)))
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func TestModelsThatCannotRunAreRefused(t *testing.T) {
	const query = "encoder.layer.1.attention.self.query.weight"
	setConfig := func(key string, value any) func(*berttest.Model) {
		return func(m *berttest.Model) { m.Config()[key] = value }
	}
	setFile := func(name string, content any) func(*berttest.Model) {
		return func(m *berttest.Model) { m.Files[name] = content }
	}
	for _, test := range []struct {
		change func(*berttest.Model)
		want   string
	}{
		{setConfig("model_type", "qwen3"), `its architecture is "qwen3"`},
		{setConfig("hidden_act", "relu"), `"relu"`},
		{setConfig("position_embedding_type", "alibi"), `"alibi"`},
		{setConfig("is_decoder", true), "decoder"},
		{setConfig("architectures", []string{"BertForSequenceClassification"}), "it is a cross-encoder"},
		{setConfig("num_attention_heads", 0), "sizes is 0"},
		{setConfig("num_attention_heads", 5), "multiple of num_attention_heads"},
		{setConfig("num_hidden_layers", 1<<20), "encoder.layer.2.attention.self.query.weight is missing"},
		{setConfig("intermediate_size", 1<<22), "has the shape [101 72]"},
		{setConfig("vocab_size", 10), "the model has only 10 tokens"},
		{setFile("config.json", "text"), "config.json: json"},
		{setFile("sentence_bert_config.json", object{"max_seq_length": -1}), "token limit is -1"},
		{setFile("modules.json", []object{{"path": "2_Dense", "type": "models.Dense"}}), `"models.Dense"`},
		{setFile("modules.json", []object{{"path": "../other", "type": "models.Pooling"}}), `"../other"`},
		{setFile("1_Pooling/config.json", object{"pooling_mode_lasttoken": true}), `"lasttoken"`},
		{setFile("1_Pooling/config.json", object{"pooling_mode_cls_token": true, "pooling_mode_max_tokens": true}),
			`["cls_token" "max_tokens"]`},
		{setFile("1_Pooling/config.json", object{"pooling_mode": "mean", "include_prompt": false}), "prompt"},
		{setFile("tokenizer.json", object{"model": object{"type": "WordLevel"}}), `"WordLevel"`},
		{func(m *berttest.Model) { delete(m.Files, "tokenizer.json") }, "has no tokenizer.json"},
		{func(m *berttest.Model) { m.Tensors[query].Values[7] = float32(math.Inf(1)) }, "has the value +Inf"},
	} {
		model := berttest.Encoder(1)
		test.change(model)
		folder := model.Write(t)
		_, err := LoadEncoder(t.Context(), open(t, folder))
		if err == nil || !strings.Contains(err.Error(), test.want) || !strings.Contains(err.Error(), folder) {
			t.Errorf("got %v, want the folder and %s", err, test.want)
		}
	}

	classifier := berttest.CrossEncoder(1)
	classifier.Config()["id2label"] = object{"0": "no", "1": "yes"}
	refused := map[*berttest.Model]string{classifier: "2 labels", berttest.Encoder(1): "not a cross-encoder"}
	for model, want := range refused {
		_, err := LoadCrossEncoder(t.Context(), open(t, model.Write(t)))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// The files are laid out like those of the Ettin rerankers.
func TestAHeadInModulesIsNamedInTheError(t *testing.T) {
	for outputs, isReranker := range map[int]bool{1: true, 512: false} {
		model := berttest.Encoder(1)
		model.Files["modules.json"] = []object{
			{"path": "", "type": "sentence_transformers.base.modules.transformer.Transformer"},
			{"path": "1_Pooling", "type": "sentence_transformers.models.Pooling"},
			{"path": "2_Dense", "type": "sentence_transformers.base.modules.dense.Dense"},
			{"path": "3_LayerNorm", "type": "sentence_transformers.models.LayerNorm"},
			{"path": "4_Dense", "type": "sentence_transformers.base.modules.dense.Dense"},
		}
		model.Files["4_Dense/config.json"] = object{"in_features": berttest.Hidden, "out_features": outputs}
		source := open(t, model.Write(t))
		_, asReranker := LoadCrossEncoder(t.Context(), source)
		_, asEmbedder := LoadEncoder(t.Context(), source) // also when the model is only downloaded
		for _, err := range []error{asReranker, asEmbedder} {
			if err == nil || strings.Contains(err.Error(), "reranker whose head is in modules.json") != isReranker {
				t.Errorf("with %d outputs: %v", outputs, err)
			}
		}
	}
}

func TestDamagedWeightsAreRefused(t *testing.T) {
	folder := berttest.Encoder(1).Write(t)
	path := filepath.Join(folder, weightsFile)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ content, want string }{
		{"", "not a safetensors file"},
		{"version https://git-lfs.github.com/spec/v1\n", "git lfs pull"},
		{string(whole[:100]), "not a safetensors file"},
		{string(whole[:len(whole)-1]), "truncated"},
		{strings.ReplaceAll(string(whole), `"F32"`, `"I32"`), `the type "I32"`},
	} {
		if err := os.WriteFile(path, []byte(test.content), 0o644); err != nil {
			t.Fatal(err)
		}
		_, err := LoadEncoder(t.Context(), open(t, folder))
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("got %v, want %s", err, test.want)
		}
	}
}

func TestHalfPrecision(t *testing.T) {
	got := make([]float32, 4)
	decodeFloats(got, []byte{0x00, 0x3c, 0x00, 0xc1, 0x01, 0x00, 0xff, 0x7b}, "F16")
	if want := []float32{1, -2.5, 0x1p-24, 65504}; !slices.Equal(got, want) {
		t.Errorf("F16: got %v, want %v", got, want)
	}
	decodeFloats(got[:2], []byte{0x80, 0x3f, 0x20, 0xc0}, "BF16")
	if want := []float32{1, -2.5}; !slices.Equal(got[:2], want) {
		t.Errorf("BF16: got %v, want %v", got[:2], want)
	}
}

func TestTokenLimit(t *testing.T) {
	model := berttest.Encoder(1)
	e := load(t, model)
	fits := letters(berttest.MaxTokens - 2)[0]
	if e.MaxTokens() != berttest.MaxTokens || e.CountTokens(fits) != e.MaxTokens() || e.CountTokens(fits+"abc") != 67 {
		t.Errorf("the limit is %d, and the texts have %d and %d tokens",
			e.MaxTokens(), e.CountTokens(fits), e.CountTokens(fits+"abc"))
	}
	vectors, err := e.Embed(t.Context(), Interactive, []string{fits, fits + "abc", fits[:len(fits)-2]})
	if err != nil || !slices.Equal(vectors[0], vectors[1]) || slices.Equal(vectors[0], vectors[2]) {
		t.Errorf("the model must read all tokens up to its limit, and no more (%v)", err)
	}

	delete(model.Files, "sentence_bert_config.json")
	for limit, want := range map[float64]int{100: 100, 1e30: berttest.Positions} {
		model.Files["tokenizer_config.json"] = object{"model_max_length": limit}
		if got := load(t, model).MaxTokens(); got != want {
			t.Errorf("with model_max_length %v the limit is %d, want %d", limit, got, want)
		}
	}
}

func TestPrefixes(t *testing.T) {
	for _, test := range []struct {
		prompts                       prompts
		name, digest, query, document string
	}{
		{name: "sentence-transformers/all-MiniLM-L6-v2"},
		{name: "acme/base5-small"},
		{name: "intfloat/multilingual-e5-base", query: "query: ", document: "passage: "},
		{name: "copy", digest: e5SmallV2, query: "query: ", document: "passage: "},
		{prompts: prompts{ByName: map[string]string{"query": "Q "}}, name: "e5-small", query: "Q "},
		{prompts: prompts{ByName: map[string]string{"a": "A ", "passage": "P "}, Default: "a"},
			query: "A ", document: "P "},
	} {
		query, document := test.prompts.prefixes(test.name, test.digest)
		if query != test.query || document != test.document {
			t.Errorf("%+v: got %q and %q", test, query, document)
		}
	}
}

func TestTheInstructVariantsOfE5AreRecognized(t *testing.T) {
	for name, want := range map[string]bool{
		"intfloat/multilingual-e5-large-instruct":     true,
		"intfloat_Multilingual-E5-Large-Instruct":     true,
		"acme/multilingual-e5-large-instruct-legal.2": true,
		"e5-base-v2_instruct":                         true,
		"intfloat/multilingual-e5-large":              false,
		"intfloat/e5-large-unsupervised":              false,
		"acme-instruct/e5-base":                       false,
		"e5-base-instruct/e5-base":                    false,
		"acme/e5-base-instructions":                   false,
		"acme/bert-base-instruct":                     false,
	} {
		if got := (prompts{}).needsE5Instruction(name, ""); got != want {
			t.Errorf("%s: got %v", name, got)
		}
	}
	if (prompts{ByName: map[string]string{"query": "Q "}}).needsE5Instruction("e5-large-instruct", "") {
		t.Error("a guess overrides the prompts in the model's files")
	}
}

func TestFingerprintsTellWeightsApart(t *testing.T) {
	changed := berttest.Encoder(1)
	changed.Tensors["embeddings.LayerNorm.bias"].Values[0]++
	a, again, b := load(t, berttest.Encoder(1)), load(t, berttest.Encoder(1)), load(t, changed)
	if a.Fingerprint() != again.Fingerprint() || a.Fingerprint() == b.Fingerprint() {
		t.Errorf("fingerprints: %s, %s again, and %s with another weight",
			a.Fingerprint(), again.Fingerprint(), b.Fingerprint())
	}
}
