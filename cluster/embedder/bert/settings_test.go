package bert

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cluster/embedder/hub"
)

const (
	transformerFile = "sentence_bert_config.json"
	modelFile       = "config_sentence_transformers.json"
	tokenizerFile   = "tokenizer_config.json"
)

// withSettings returns the tiny encoder with further values in one of its files.
func withSettings(file string, values object) *berttest.Model {
	model := berttest.Encoder(1)
	content, _ := model.Files[file].(object)
	if content == nil {
		content = object{}
	}
	maps.Copy(content, values)
	model.Files[file] = content
	return model
}

func embedOne(t *testing.T, e *Encoder, text string) []float32 {
	t.Helper()
	vectors, err := e.Embed(t.Context(), Interactive, []string{text})
	if err != nil {
		t.Fatal(err)
	}
	return vectors[0]
}

func settingsFingerprint(e *Encoder) string {
	_, document := e.Prefixes()
	return e.SettingsFingerprint(document)
}

func TestSettingsAreApplied(t *testing.T) {
	const long = "a b c d e f g h i j k l m n o p"
	plain := load(t, berttest.Encoder(1))
	whole, short := embedOne(t, plain, long), embedOne(t, plain, "a b c d e f g h")
	for _, test := range []struct {
		file            string
		values          object
		text            string
		query, document []float32
		ignored         string // by the former encoder
	}{
		{modelFile, object{"truncate_dim": 24}, long, whole[:24], whole[:24], "truncate_dim"},
		{modelFile, object{"truncate_dim": 1000}, long, whole, whole, ""},
		{transformerFile, object{"query_length": 10}, long, short, whole, "query_length"},
		{transformerFile, object{"document_length": 10}, long, whole, short, "document_length"},
		{transformerFile, object{"tokenizer_args": object{"model_max_length": 10}}, long, short, short,
			"tokenizer_args.model_max_length"},
		{transformerFile, object{"query_length": 50, "processing_kwargs": object{"text": object{"max_length": 10}}},
			long, short, short, "processing_kwargs.text.max_length"},
		{transformerFile, object{"query_length": nil, "transformer_task": "feature-extraction", "model_args": object{}},
			long, whole, whole, ""},
		{tokenizerFile, object{"do_lower_case": true, "strip_accents": true}, strings.ToUpper(long), whole, whole, ""},
		{tokenizerFile, object{"do_lower_case": false}, "A",
			embedOne(t, plain, "?"), embedOne(t, plain, "?"), "do_lower_case"},
		{tokenizerFile, object{"strip_accents": false}, "é",
			embedOne(t, plain, "?"), embedOne(t, plain, "?"), "strip_accents"},
	} {
		e := load(t, withSettings(test.file, test.values))
		if !slices.Equal(embedOne(t, e.ForQueries(), test.text), test.query) ||
			!slices.Equal(embedOne(t, e, test.text), test.document) || e.Dimensions() != len(test.document) {
			t.Errorf("%v: the vectors are wrong", test.values)
		}
		former := e.Former()
		if (former == nil) != (test.ignored == "") ||
			(settingsFingerprint(e) == settingsFingerprint(plain)) != (former == nil) {
			t.Errorf("%v: the former encoder or the fingerprint is wrong", test.values)
		} else if former != nil && (strings.Join(former.Ignored(), ",") != test.ignored ||
			!slices.Equal(embedOne(t, former, test.text), embedOne(t, plain, test.text)) ||
			settingsFingerprint(former) != settingsFingerprint(plain)) {
			t.Errorf("%v: the former encoder, which ignores %q, isn't the plain one", test.values, former.Ignored())
		}
	}
}

func TestARerankerAppliesTheSettingsOfItsNormalizer(t *testing.T) {
	for _, test := range []struct {
		settings     object
		text, readAs string // "?" is unknown
	}{
		{object{}, "A é", "a e"},
		{object{"do_lower_case": false}, "A", "?"},
		{object{"strip_accents": false}, "é", "?"},
		{object{"do_lower_case": false, "tokenizer_class": "PreTrainedTokenizerFast"}, "A", "a"},
	} {
		model := berttest.CrossEncoder(1)
		model.Files[tokenizerFile] = test.settings
		e, err := LoadCrossEncoder(t.Context(), open(t, model.Write(t)))
		if err != nil {
			t.Fatal(err)
		}
		got, want := e.tokenizer.Encode(test.text, 10).IDs, e.tokenizer.Encode(test.readAs, 10).IDs
		if !slices.Equal(got, want) {
			t.Errorf("%v: %q has the tokens %v, want %v", test.settings, test.text, got, want)
		}
	}
}

func TestAnEmptyPromptBesideAnotherMeansNone(t *testing.T) {
	for want, prompts := range map[string]object{
		"Q|":  {"query": "Q", "document": "", "all": "A"},
		"A|A": {"query": "", "document": "", "all": "A"},
	} {
		e := load(t, withSettings(modelFile, object{"prompts": prompts, "default_prompt_name": "all"}))
		if query, document := e.Prefixes(); query+"|"+document != want {
			t.Errorf("%v: got %q and %q", prompts, query, document)
		}
	}
}

func TestOtherSettingsAreRefusedByName(t *testing.T) {
	cls := withSettings(modelFile, object{"prompts": object{"query": "q "}})
	cls.Files["1_Pooling/config.json"] = object{"pooling_mode": []string{"cls"}, "include_prompt": false}
	for name, model := range map[string]*berttest.Model{
		"query_expansion.length": withSettings(transformerFile, object{"query_expansion": object{"length": 32}}),
		"transformer_task":       withSettings(transformerFile, object{"transformer_task": "fill-mask"}),
		"config_args.hidden_act": withSettings(transformerFile, object{"config_args": object{"hidden_act": "relu"}}),
		"module_output_name":     withSettings(transformerFile, object{"module_output_name": []int{1}}),
		"query_length":           withSettings(transformerFile, object{"query_length": "short"}),
		"truncation_side":        withSettings(tokenizerFile, object{"truncation_side": "left"}),
		"include_prompt":         cls,
	} {
		source := open(t, model.Write(t))
		_, err := LoadEncoder(t.Context(), source)
		if !errors.Is(err, ErrSetting) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v", name, err)
		}
		if e, err := LoadFormerEncoder(t.Context(), source); err != nil || !slices.Equal(e.Ignored(), []string{name}) {
			t.Errorf("%s, for the vectors of an earlier release: %v", name, err)
		}
	}
}

func TestTheFingerprintCoversWhatDecidesTheVectors(t *testing.T) {
	// Collections store this value, so it must never change.
	const plain = "44054aa0"
	for _, model := range []*berttest.Model{
		berttest.Encoder(1),
		withSettings("config.json", object{"transformers_version": "9"}),
		withSettings("tokenizer.json", object{"truncation": object{"max_length": 5}}),
	} {
		if got := settingsFingerprint(load(t, model)); got != plain {
			t.Errorf("the fingerprint is %s, want %s", got, plain)
		}
	}
	unnormalized := berttest.Encoder(1)
	unnormalized.Files["modules.json"] = unnormalized.Files["modules.json"].([]object)[:2]
	seen := map[string]bool{plain: true}
	for i, model := range []*berttest.Model{
		unnormalized,
		withSettings("1_Pooling/config.json",
			object{"pooling_mode_mean_tokens": false, "pooling_mode_cls_token": true}),
		withSettings("config.json", object{"num_attention_heads": 4}),
		withSettings("tokenizer.json", object{"normalizer": nil}),
		withSettings(transformerFile, object{"max_seq_length": 32}),
		withSettings(transformerFile, object{"do_lower_case": true}),
		withSettings(modelFile, object{"prompts": object{"query": "a"}}),
		withSettings(modelFile, object{"prompts": object{"document": "a"}}),
	} {
		got := settingsFingerprint(load(t, model))
		if seen[got] {
			t.Errorf("model %d has the fingerprint of another", i)
		}
		seen[got] = true
	}
}

func TestOfflineAMissingFileIsNeverSkippedSilently(t *testing.T) {
	commit := strings.Repeat("a", 40)
	for _, test := range []struct {
		missing       string
		listed, loads bool
	}{
		{missing: "modules.json"},
		{missing: "1_Pooling/config.json"},
		{missing: transformerFile},
		{missing: modelFile, listed: true},
		{missing: modelFile, loads: true},
		{missing: tokenizerFile, loads: true},
	} {
		model := withSettings(modelFile, nil)
		model.Files[tokenizerFile] = object{}
		delete(model.Files, test.missing)
		cache := t.TempDir()
		root := filepath.Join(cache, "models--acme--tiny")
		err := os.CopyFS(filepath.Join(root, "snapshots", commit), os.DirFS(model.Write(t)))
		if test.listed {
			listing := fmt.Appendf(nil, `{"format_version": 1, "files": {%q: {}}}`, test.missing)
			err = errors.Join(err, os.CopyFS(root, fstest.MapFS{"trees/" + commit + ".json": {Data: listing}}))
		}
		source, openErr := hub.Open("acme/tiny@"+commit, hub.Options{Cache: cache, Offline: true})
		if err := errors.Join(err, openErr); err != nil {
			t.Fatal(err)
		}
		e, err := LoadEncoder(t.Context(), source)
		loaded := err == nil
		if loaded {
			err = e.Unchecked()
		}
		if loaded != test.loads || !strings.Contains(fmt.Sprint(err), test.missing+" is not in the cache") {
			t.Errorf("%+v: loaded %v, %v", test, loaded, err)
		}
	}
}
