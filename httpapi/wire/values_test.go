package wire

import (
	"encoding/base64"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestContent(t *testing.T) {
	for text, want := range map[string]Content{
		`"a"`: {"a"}, `["a","b"]`: {"a", "b"}, `[]`: {}, `null`: nil, ` "é" `: {"é"}, `""`: {""},
	} {
		var c Content
		if err := json.Unmarshal([]byte(text), &c); err != nil || !slices.Equal(c, want) || (c == nil) != (want == nil) {
			t.Errorf("%s: %q, %v", text, c, err)
		}
	}
	for _, text := range []string{`1`, `{}`, `[1]`, `true`, `[["a"]]`} {
		var c Content
		if err := json.Unmarshal([]byte(text), &c); err == nil {
			t.Errorf("%s was accepted as %q", text, c)
		}
	}
}

func TestBase64(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for n := range 200 {
		raw := make([]byte, n)
		for i := range raw {
			raw[i] = byte(random.Uint32())
		}
		for _, enc := range []*base64.Encoding{
			base64.StdEncoding, base64.RawStdEncoding, base64.URLEncoding, base64.RawURLEncoding,
		} {
			if got, err := DecodeBase64(enc.EncodeToString(raw)); err != nil || !slices.Equal(got, raw) {
				t.Fatalf("%d bytes: %v", n, err)
			}
		}
		if got, err := DecodeBase64(EncodeBase64(raw)); err != nil || !slices.Equal(got, raw) {
			t.Fatalf("%d bytes: %v", n, err)
		}
	}
	for _, bad := range []string{"!", "a", "====", "AA-+", "AAA=A"} {
		if b, err := DecodeBase64(bad); err == nil {
			t.Errorf("%q was accepted as %x", bad, b)
		}
	}
}

func benchmarkVector(b *testing.B) []byte {
	values := make(Floats, 1024)
	random := rand.New(rand.NewPCG(5, 6))
	for i := range values {
		values[i] = random.Float32()*2 - 1
	}
	out, err := json.Marshal(values)
	if err != nil {
		b.Fatal(err)
	}
	return out
}

func BenchmarkFloatsDecode1024(b *testing.B) {
	in := benchmarkVector(b)
	b.SetBytes(int64(len(in)))
	b.ReportAllocs()
	for b.Loop() {
		var f Floats
		if err := json.Unmarshal(in, &f); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkFloatsEncode1024(b *testing.B) {
	var f Floats
	if err := json.Unmarshal(benchmarkVector(b), &f); err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := json.Marshal(f); err != nil {
			b.Fatal(err)
		}
	}
}
