package snippet

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"
)

// awkwardStrings differ in their order before and after decoding, or have several spellings.
var awkwardStrings = []string{
	`""`, `"a"`, `"a!"`, `"a\""`, `"b"`, `"\u0062"`, `"\n"`, `"\u000a"`, `"<é>"`, `"\\"`, `"\ud800"`, "\"\u2028\"", `"{"`,
}

func randomObject(r *rand.Rand, depth int) string {
	var fields []string
	for range r.IntN(5) {
		fields = append(fields, awkwardStrings[r.IntN(len(awkwardStrings))]+":"+randomJSONValue(r, depth-1))
	}
	return "{" + strings.Join(fields, ",") + "}"
}

func randomJSONValue(r *rand.Rand, depth int) string {
	switch kind := r.IntN(8); {
	case kind < 3 && depth > 0:
		return randomObject(r, depth)
	case kind == 3 && depth > 0:
		var elements []string
		for range r.IntN(3) {
			elements = append(elements, randomJSONValue(r, depth-1))
		}
		return "[" + strings.Join(elements, ",") + "]"
	case kind == 4:
		return awkwardStrings[r.IntN(len(awkwardStrings))]
	case kind == 5 && r.IntN(8) == 0: // around the limit of nesting
		n := MaxMetadataDepth - 3 + r.IntN(5)
		return strings.Repeat(`{"a":`, n) + "1" + strings.Repeat("}", n)
	}
	return []string{"null", "null", "1.50", "true", " 1", "-0"}[r.IntN(6)]
}

// Replicas of two releases would diverge if the two ways differed in a byte or an error.
func TestSpliceEqualsMergePatch(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	input := func() []byte {
		raw := []byte(randomObject(r, 3))
		if canonical, err := CanonicalMetadata("metadata", raw); err == nil && r.IntN(4) > 0 {
			return canonical
		}
		return raw
	}
	const merges = 20_000
	spliced := 0
	for range merges {
		doc, patch := input(), input()
		if len(patch) == 0 {
			continue
		}
		if isCanonical(doc) && isCanonical(patch) {
			spliced++
		}
		want, wantErr := mergePatch(doc, patch)
		if wantErr == nil {
			want, wantErr = CanonicalMetadata("metadata", want)
		}
		got, err := MergeMetadata(doc, patch)
		if !bytes.Equal(got, want) || (got == nil) != (want == nil) || (err == nil) != (wantErr == nil) {
			t.Fatalf("%s with %s gives %s, %v; want %s, %v", doc, patch, got, err, want, wantErr)
		}
	}
	if spliced < merges/5 {
		t.Errorf("only %d of %d merges were spliced", spliced, merges)
	}
}
