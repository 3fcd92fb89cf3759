package bert

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cluster/embedder/hub"
)

// Collections store the fingerprint of an encoder's settings, so it must stay the same in all releases. That is why it
// is computed from the model's files and from named values, and not from this package's structs.

// networkKeys are the keys of config.json that change the vectors without changing the weights.
var networkKeys = []string{
	"model_type", "num_hidden_layers", "num_attention_heads", "hidden_act", "hidden_activation", "layer_norm_eps",
	"norm_eps", "pad_token_id", "layer_types", "global_attn_every_n_layers", "local_attention", "global_rope_theta",
	"local_rope_theta", "rope_parameters", "attention_bias", "mlp_bias", "norm_bias",
}

// tokenizerKeys are the keys of tokenizer.json that decide a text's tokens.
var tokenizerKeys = []string{
	"added_tokens", "normalizer", "piece_normalizer", "pre_tokenizer", "model", "post_processor",
}

// files describes the files that define the network and the tokenizer.
type files struct {
	digest     []byte // of their values that decide the vectors
	normalizer json.RawMessage
}

func describeFiles(ctx context.Context, source *hub.Source, c *config) (files, error) {
	var network, tokens, class map[string]json.RawMessage
	if err := readJSON(ctx, source, "config.json", &network); err != nil {
		return files{}, err
	}
	if err := readJSON(ctx, source, "tokenizer.json", &tokens); err != nil {
		return files{}, err
	}
	if c.Type != "bert" { // the classes of other tokenizers may replace parts of tokenizer.json
		if err := readOptionalJSON(ctx, source, "tokenizer_config.json", &class); err != nil {
			return files{}, err
		}
	}
	digest := sha256.New()
	add := func(file map[string]json.RawMessage, keys []string) {
		for _, key := range keys {
			var value bytes.Buffer
			if json.Compact(&value, file[key]) != nil {
				continue // the key is missing
			}
			// null means the same as a missing key, except in local_rope_theta, where it stands for the global base.
			if value.String() == "null" && key != "local_rope_theta" {
				continue
			}
			fmt.Fprintf(digest, "%s=%s\n", key, value.Bytes())
		}
	}
	add(network, networkKeys)
	add(tokens, tokenizerKeys)
	add(class, []string{"tokenizer_class", "add_prefix_space"})
	return files{digest: digest.Sum(nil), normalizer: tokens["normalizer"]}, nil
}

// SettingsFingerprint identifies all that decides the vectors besides the weights: the network's configuration, the
// tokenizer, the pooling, the prompts, the token limits and the dimensions. documentPrefix is the one in use.
func (e *Encoder) SettingsFingerprint(documentPrefix string) string {
	digest := sha256.Sum256(fmt.Appendf(nil, "%x %+q %s %t %t %x %x %d %d %d",
		e.files.digest, e.overridden, e.pooling, e.normalize, e.lowerCase, e.queryPrefix, documentPrefix,
		e.queryTokens, e.maxTokens, e.dimensions))
	return fmt.Sprintf("%x", digest[:4])
}

// FindWeights returns the commits of a model whose weights are in the cache and have one of the given fingerprints.
func FindWeights(source *hub.Source, fingerprints []string) (commits []string) {
	wanted := func(f hub.File) bool {
		return slices.ContainsFunc(fingerprints, func(one string) bool { return strings.HasPrefix(f.SHA256, one) })
	}
	return append(source.FindCommits(weightsFile, wanted), source.FindCommits(pyTorchFile, wanted)...)
}
