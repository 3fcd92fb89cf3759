package bert

// #include "forward.h"
import "C"

import (
	"cmp"
	"errors"
	"fmt"
)

// modernBERTConfig is the part of config.json that only ModernBERT uses.
type modernBERTConfig struct {
	HiddenActivation string  `json:"hidden_activation"`
	NormEpsilon      float64 `json:"norm_eps"`
	AttentionBias    bool    `json:"attention_bias"`
	MLPBias          bool    `json:"mlp_bias"`
	NormBias         bool    `json:"norm_bias"`
	// LocalAttention is the width of the sliding window, on both sides together.
	LocalAttention int  `json:"local_attention"`
	Causal         bool `json:"is_causal"`

	// Files of transformers 4 have these.
	GlobalEvery int      `json:"global_attn_every_n_layers"`
	GlobalBase  float64  `json:"global_rope_theta"`
	LocalBase   *float64 `json:"local_rope_theta"` // null stands for GlobalBase
	RopeScaling any      `json:"rope_scaling"`
	// Later ones have these, which take precedence.
	LayerTypes []string `json:"layer_types"`
	Rope       struct {
		Global ropeConfig `json:"full_attention"`
		Local  ropeConfig `json:"sliding_attention"`
	} `json:"rope_parameters"`

	HeadPooling    string `json:"classifier_pooling"`
	HeadActivation string `json:"classifier_activation"`
	HeadBias       bool   `json:"classifier_bias"`
}

type ropeConfig struct {
	Type    string  `json:"rope_type"`
	OldType string  `json:"type"`
	Base    float64 `json:"rope_theta"`
}

const globalLayer, localLayer = "full_attention", "sliding_attention"

func defaultModernBERTConfig() modernBERTConfig {
	return modernBERTConfig{
		HiddenActivation: "gelu", NormEpsilon: 1e-5, LocalAttention: 128, GlobalEvery: 3, GlobalBase: 160000,
		LocalBase: new(10000.0), HeadPooling: "cls", HeadActivation: "gelu",
	}
}

func configureModernBERT(c *config) error {
	// Many files also have BERT's settings for these, which ModernBERT ignores.
	c.Activation = c.HiddenActivation
	c.Epsilon = c.NormEpsilon
	c.PositionType = "absolute" // the value that readConfig accepts; the positions are always rotary
	c.Types = 1
	c.Decoder = c.Decoder || c.Causal

	// rope_parameters takes precedence over the older keys.
	c.GlobalBase = cmp.Or(c.Rope.Global.Base, c.GlobalBase)
	localBase := c.GlobalBase
	if c.LocalBase != nil {
		localBase = *c.LocalBase
	}
	c.LocalBase = new(cmp.Or(c.Rope.Local.Base, localBase))
	for _, rope := range []ropeConfig{c.Rope.Global, c.Rope.Local} {
		if kind := cmp.Or(rope.Type, rope.OldType, "default"); kind != "default" {
			return unsupported("its rope_type is %q, and only default is supported", kind)
		}
	}
	for _, layer := range c.LayerTypes {
		if layer != globalLayer && layer != localLayer {
			return unsupported("its layer_types have %q, which is not supported", layer)
		}
	}
	switch {
	case c.RopeScaling != nil:
		return unsupported("it has rope_scaling, which is not supported")
	case c.isCrossEncoder() && c.HeadPooling != "cls" && c.HeadPooling != "mean":
		return unsupported("its classifier_pooling is %q, and only cls and mean are supported", c.HeadPooling)
	case c.isCrossEncoder() && activations[c.HeadActivation] == nil:
		return unsupported("its classifier_activation is %q, and only gelu and silu are supported", c.HeadActivation)
	case c.LayerTypes != nil && len(c.LayerTypes) != c.Layers:
		return fmt.Errorf("config.json: it has %d layer_types for %d layers", len(c.LayerTypes), c.Layers)
	case c.LocalAttention < 2 || c.LocalAttention > maxSize:
		return fmt.Errorf("config.json: local_attention is %d; it must be 2 to %d", c.LocalAttention, maxSize)
	case c.GlobalEvery < 1 || c.GlobalBase < 1 || *c.LocalBase < 1:
		return errors.New("config.json: global_attn_every_n_layers and each rope_theta must be at least 1")
	case c.Heads > 0 && c.Hidden/c.Heads%2 != 0: // RoPE rotates pairs of values; readConfig refuses 0 heads later
		return errors.New("config.json: hidden_size must be an even multiple of num_attention_heads")
	}
	return nil
}

func (c *config) isLocalLayer(i int) bool {
	if c.LayerTypes != nil {
		return c.LayerTypes[i] == localLayer
	}
	return i%c.GlobalEvery != 0
}

// readModernBERT reads a pre-norm encoder with RoPE, GeGLU, and a sliding window in some layers.
func readModernBERT(n *network, c *config, p *packer) {
	norm := func(name string) C.snip_bert_norm {
		p.unbiased = !c.NormBias
		return p.norm(c.Hidden, name)
	}
	linear := func(inputs, outputs int, name string, biased bool) C.snip_bert_linear {
		p.unbiased = !biased
		return p.linear(inputs, outputs, name)
	}
	n.words = p.words("embeddings.tok_embeddings.weight", c)
	n.model.embedding_norm = norm("embeddings.norm") // also the first layer's, which has none of its own
	n.model.pre_norm = 1
	n.model.gated = 1
	n.model.rope_base = C.float(c.GlobalBase)
	n.model.window_rope_base = C.float(*c.LocalBase)
	for i := 0; i < c.Layers && p.err == nil; i++ {
		name := fmt.Sprintf("layers.%d.", i)
		// ModernBERT normalizes before each block (pre-norm), but the forward pass does so after each block. So each
		// block is given the normalization of the block that follows it.
		nextNorm := fmt.Sprintf("layers.%d.attn_norm", i+1)
		if i == c.Layers-1 {
			nextNorm = "final_norm"
		}
		layer := C.snip_bert_layer{
			qkv:              linear(c.Hidden, 3*c.Hidden, name+"attn.Wqkv", c.AttentionBias),
			attention_output: linear(c.Hidden, c.Hidden, name+"attn.Wo", c.AttentionBias),
			attention_norm:   norm(name + "mlp_norm"),
			intermediate:     linear(c.Hidden, 2*c.Intermediate, name+"mlp.Wi", c.MLPBias),
			output:           linear(c.Intermediate, c.Hidden, name+"mlp.Wo", c.MLPBias),
			output_norm:      norm(nextNorm),
		}
		if c.isLocalLayer(i) {
			layer.window = C.int(c.LocalAttention / 2)
		}
		n.layers = append(n.layers, layer)
	}
}

func readModernBERTHead(c *config, file *tensorFile) (*head, error) {
	h := &head{mean: c.HeadPooling == "mean", activation: activations[c.HeadActivation], epsilon: c.Epsilon}
	if err := h.dense.read(file, "head.dense", c.HeadBias, c.Hidden, c.Hidden); err != nil {
		return nil, err
	}
	if err := h.norm.read(file, "head.norm", c.NormBias, c.Hidden); err != nil {
		return nil, err
	}
	if err := h.classifier.read(file, "classifier", true, 1, c.Hidden); err != nil {
		return nil, err
	}
	return h, nil
}
