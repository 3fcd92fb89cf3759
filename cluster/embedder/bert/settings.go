package bert

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/embedder/bert/internal/tokenizer"
	"github.com/snipdb/snipdb/cluster/embedder/hub"
)

// settings are what a model's files say about its vectors, apart from the network and the pooling. A setting that
// changes the vectors is either applied, or listed by the method unsupported.
type settings struct {
	// transformer is sentence_bert_config.json, by paths such as processing_kwargs.text.max_length.
	transformer map[string]any
	// model is config_sentence_transformers.json.
	model struct {
		prompts
		TruncateDim int `json:"truncate_dim"`
	}
	tokenizer tokenizerSettings
	// unchecked has the errors of failed downloads of files that the model can run without.
	unchecked error
}

// tokenizerSettings is tokenizer_config.json.
type tokenizerSettings struct {
	Class          string  `json:"tokenizer_class"`
	MaxTokens      float64 `json:"model_max_length"` // 1e30 stands for no limit
	LowerCase      *bool   `json:"do_lower_case"`
	StripAccents   *bool   `json:"strip_accents"`
	SplitChinese   *bool   `json:"tokenize_chinese_chars"`
	TruncationSide string  `json:"truncation_side"`
	SplitSpecial   bool    `json:"split_special_tokens"`
}

// transformerFiles are the names that sentence-transformers has given sentence_bert_config.json.
var transformerFiles = []string{
	"sentence_bert_config.json", "sentence_roberta_config.json", "sentence_xlm-roberta_config.json",
}

// lateFileTimeout bounds the download of a file without which a model in the cache can run.
const lateFileTimeout = 10 * time.Second

func readSettings(ctx context.Context, source *hub.Source, c *config) (*settings, error) {
	s := &settings{transformer: map[string]any{}}
	s.tokenizer.MaxTokens = maxSize
	isCached := source.Has("modules.json") && (source.Has(weightsFile) || source.Has(pyTorchFile))
	for _, name := range transformerFiles {
		var file map[string]any
		if err := readOptionalJSON(ctx, source, name, &file); err != nil {
			return nil, err
		}
		flatten(s.transformer, "", file)
		if file != nil || c.Type == "bert" { // the other names are those of other architectures
			break
		}
	}
	// A cached model must load without a network, although the cache may not know whether the next two files exist.
	// The program that cached the modules has fetched the prompts too if there are any, but may not have recorded that
	// there are none.
	if err := s.read(ctx, source, "config_sentence_transformers.json", &s.model, isCached); err != nil {
		return nil, err
	}
	// Earlier releases fetched a BERT model's tokenizer_config.json only if they needed it for the token limit.
	wasSkipped := c.Type == "bert" && s.transformer["max_seq_length"] != nil
	return s, s.read(ctx, source, "tokenizer_config.json", &s.tokenizer, isCached && wasSkipped)
}

// read is readOptionalJSON. With mayDoWithout, a failed download is only recorded in s.unchecked, unless the file is
// known to exist.
func (s *settings) read(ctx context.Context, source *hub.Source, name string, to any, mayDoWithout bool) error {
	if mayDoWithout && !source.Has(name) && !source.Lists(name) {
		limited, cancel := context.WithTimeout(ctx, lateFileTimeout)
		defer cancel()
		if _, err := source.File(limited, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.unchecked = errors.Join(s.unchecked, err)
			return ctx.Err() // nil, unless the caller has given up
		}
	}
	return readOptionalJSON(ctx, source, name, to)
}

// flatten adds the values of nested objects to a map by their paths, except those that are null.
func flatten(to map[string]any, prefix string, object map[string]any) {
	for key, value := range object {
		if nested, ok := value.(map[string]any); ok {
			flatten(to, prefix+key+".", nested)
		} else if value != nil {
			to[prefix+key] = value
		}
	}
}

// The settings that limit the tokens of queries and of documents. The first one that is set counts.
var (
	queryLimits    = limitsWith("query_length")
	documentLimits = limitsWith("document_length")
)

func limitsWith(own string) []string {
	return []string{
		"processing_kwargs.text.max_length", own, "tokenizer_args.model_max_length",
		"processor_kwargs.model_max_length", "max_seq_length",
	}
}

// limit returns the value and the name of the first of the named settings that is set. If none is, it returns the
// tokenizer's limit.
func (s *settings) limit(names ...string) (tokens int, name string) {
	for _, name := range names {
		if n, _ := s.transformer[name].(float64); n != 0 {
			return int(min(n, maxSize)), name
		}
	}
	return int(min(s.tokenizer.MaxTokens, maxSize)), "model_max_length"
}

// usualSettings has the other settings of sentence_bert_config.json, each with the value that is supported. nil stands
// for any: the setting is applied, or changes the vectors by rounding errors at most.
var usualSettings = map[string]any{
	"do_lower_case": nil, "unpad_inputs": nil, "backend": nil, "cache_dir": nil,
	"transformer_task":                        "feature-extraction",
	"module_output_name":                      "token_embeddings",
	"modality_config.text.method":             "forward",
	"modality_config.text.method_output_name": "last_hidden_state",
	"processing_kwargs.text.padding":          nil,
	"processing_kwargs.text.truncation":       nil,
	"model_args.attn_implementation":          nil, "model_kwargs.attn_implementation": nil,
	"model_args.torch_dtype": nil, "model_kwargs.torch_dtype": nil, "model_args.dtype": nil, "model_kwargs.dtype": nil,
}

// unsupported returns the names of the settings that would change the vectors, and can't be applied.
func (s *settings) unsupported() (names []string) {
	for _, name := range slices.Sorted(maps.Keys(s.transformer)) {
		if !isSupported(name, s.transformer[name]) {
			names = append(names, name)
		}
	}
	if s.model.TruncateDim < 0 {
		names = append(names, "truncate_dim")
	}
	if s.tokenizer.TruncationSide == "left" {
		names = append(names, "truncation_side")
	}
	if s.tokenizer.SplitSpecial {
		names = append(names, "split_special_tokens")
	}
	return names
}

// isSupported reports whether a setting of sentence_bert_config.json is applied or harmless.
func isSupported(name string, value any) bool {
	if usual, known := usualSettings[name]; known {
		return usual == nil || usual == value
	}
	if strings.HasSuffix(name, ".trust_remote_code") {
		return true // it only permits a model's own code, about which applyArchitecture decides
	}
	_, isNumber := value.(float64)
	isTokenLimit := slices.Contains(queryLimits, name) || slices.Contains(documentLimits, name)
	return isTokenLimit && isNumber
}

// ErrSetting is wrapped by the error for a model with a setting that can't be applied. LoadFormerEncoder loads it.
var ErrSetting = errors.New("not supported")

// apply turns an encoder with the basic settings into one with all. It returns the names of those that changed it.
func (s *settings) apply(ctx context.Context, source *hub.Source, c *config, e *Encoder, mostTokens int) (
	changed []string, err error,
) {
	set := func(field *int, value int, name string) {
		if *field != value && !slices.Contains(changed, name) {
			changed = append(changed, name)
		}
		*field = value
	}
	tokens, name := s.limit(documentLimits...)
	set(&e.maxTokens, min(tokens, mostTokens), name)
	tokens, name = s.limit(queryLimits...)
	set(&e.queryTokens, min(tokens, mostTokens), name)
	if n := s.model.TruncateDim; n > 0 {
		set(&e.dimensions, min(n, e.dimensions), "truncate_dim")
	}

	// An empty prompt beside one that has a text means none, and not the default one. sentence-transformers writes two
	// empty prompts into every model, so those say nothing.
	query, hasQuery := s.model.ByName["query"]
	_, hasDocument := s.model.ByName["document"]
	document := s.model.document()
	statesBoth := hasQuery && hasDocument && query+document != ""
	differs := query != e.queryPrefix || document != e.documentPrefix
	if statesBoth && differs {
		e.queryPrefix, e.documentPrefix = query, document
		changed = append(changed, "prompts")
	}

	overridden, err := s.overrideNormalizer(ctx, source, c, e)
	return append(changed, overridden...), err
}

// overrideNormalizer gives an encoder a new tokenizer if tokenizer_config.json overrides its normalizer. The old one
// stays as it is, because the former encoder uses it.
func (s *settings) overrideNormalizer(ctx context.Context, source *hub.Source, c *config, e *Encoder) (
	changed []string, err error,
) {
	var stated struct{ Type string }
	_ = json.Unmarshal(e.files.normalizer, &stated) // the tokenizer has been loaded from it
	if stated.Type != bertNormalizer {
		return nil, nil // without decoding a large vocabulary again
	}
	var definition tokenizer.Definition
	if err := readJSON(ctx, source, "tokenizer.json", &definition); err != nil {
		return nil, err
	}
	changed = s.tokenizer.override(&definition)
	if len(changed) == 0 {
		return nil, nil
	}
	n := definition.Normalizer
	e.overridden = fmt.Sprint(n.LowerCase, *cmp.Or(n.StripAccents, &n.LowerCase), n.SplitChinese)
	e.tokenizer, err = tokenizer.New(&definition, c.Vocabulary, c.Types)
	return changed, err
}

const bertNormalizer = "BertNormalizer"

// override applies the settings that contradict the normalizer in tokenizer.json, as the BERT tokenizers of
// transformers do. It returns their names.
func (t *tokenizerSettings) override(d *tokenizer.Definition) (changed []string) {
	n := d.Normalizer
	isGeneric := t.Class == "PreTrainedTokenizerFast" || t.Class == "TokenizersBackend"
	if n == nil || n.Type != bertNormalizer || isGeneric {
		return nil
	}
	// A normalizer without strip_accents strips them if it lowers the case, and that may be overridden below.
	stripsAccents := *cmp.Or(n.StripAccents, t.LowerCase, &n.LowerCase)
	if t.StripAccents != nil && *t.StripAccents != stripsAccents {
		n.StripAccents = t.StripAccents
		changed = append(changed, "strip_accents")
	}
	if t.LowerCase != nil && *t.LowerCase != n.LowerCase {
		n.LowerCase = *t.LowerCase
		changed = append(changed, "do_lower_case")
	}
	if t.SplitChinese != nil && *t.SplitChinese != n.SplitChinese {
		n.SplitChinese = *t.SplitChinese
		changed = append(changed, "tokenize_chinese_chars")
	}
	return changed
}
