package bert

import (
	"math"
	"slices"
)

// head is the classification head of a cross-encoder. It runs once for each text, so it needs no kernel.
type head struct {
	// mean says that its input is the mean of all tokens' states, and not the state of the first.
	mean       bool
	dense      linear
	activation func(float64) float64
	// norm, if it has weights, is a layer normalization after the activation.
	norm       linear
	epsilon    float64
	classifier linear
}

// activations are those that a head may have, by their names in config.json.
var activations = map[string]func(float64) float64{
	"gelu": func(x float64) float64 { return x * (1 + math.Erf(x/math.Sqrt2)) / 2 },
	"silu": func(x float64) float64 { return x / (1 + math.Exp(-x)) },
}

// tanhHead returns the reader of BERT's head, whose two layers have other names in other architectures.
func tanhHead(dense, classifier string) func(*config, *tensorFile) (*head, error) {
	return func(c *config, file *tensorFile) (*head, error) {
		h := &head{activation: math.Tanh}
		if err := h.dense.read(file, dense, true, c.Hidden, c.Hidden); err != nil {
			return nil, err
		}
		if err := h.classifier.read(file, classifier, true, 1, c.Hidden); err != nil {
			return nil, err
		}
		return h, nil
	}
}

// logit returns the score of a text, from the states of its tokens.
func (h *head) logit(s states) float32 {
	pooled := slices.Clone(s.token(0)) // without mean, s has only that token
	for t := 1; t < s.tokens; t++ {
		for i, v := range s.token(t) {
			pooled[i] += v
		}
	}
	for i := range pooled {
		pooled[i] /= float32(s.tokens)
	}
	x := make([]float32, s.width)
	for i := range x {
		x[i] = float32(h.activation(h.dense.output(i, pooled)))
	}
	if h.norm.weights != nil {
		h.normalize(x)
	}
	return float32(h.classifier.output(0, x))
}

// normalize applies the layer normalization in place.
func (h *head) normalize(x []float32) {
	var sum float64
	for _, v := range x {
		sum += float64(v)
	}
	mean := sum / float64(len(x))
	variance := max(dot(x, x)/float64(len(x))-mean*mean, 0) // rounding may make the difference negative
	deviation := math.Sqrt(variance + h.epsilon)
	for i, v := range x {
		x[i] = float32((float64(v)-mean)/deviation)*h.norm.weights[i] + h.norm.bias[i]
	}
}

// linear is a layer of a head.
type linear struct{ weights, bias []float32 }

// read reads weights of a shape that begins with the number of outputs. Unless biased, the bias is zero.
func (l *linear) read(file *tensorFile, name string, biased bool, shape ...int) error {
	// Check the shape before allocating, as packer.allocate does.
	if _, err := file.find(name+".weight", shape); err != nil {
		return err
	}
	size := 1
	for _, n := range shape {
		size *= n
	}
	l.weights = make([]float32, size)
	l.bias = make([]float32, shape[0])
	if err := file.read(l.weights, name+".weight", shape); err != nil {
		return err
	}
	if !biased {
		return nil
	}
	return file.read(l.bias, name+".bias", shape[:1])
}

func (l *linear) output(i int, x []float32) float64 {
	return dot(x, l.weights[i*len(x):]) + float64(l.bias[i])
}
