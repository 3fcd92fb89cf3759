package bert

import (
	"cmp"
	"encoding/binary"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// These benchmarks report how many lines of the file BERT_TEXTS a model computes in a second of CPU time. BERT_MODEL
// names another model. testdata/speed.py runs them beside ONNX Runtime and OpenVINO, and speed_torch.py beside PyTorch.

const benchmarkBatch = 32 // texts

func BenchmarkEmbed(b *testing.B) {
	texts := benchmarkTexts(b)
	source := published(b, cmp.Or(os.Getenv("BERT_MODEL"), "sentence-transformers/all-MiniLM-L6-v2"))
	for k := portableKernel; k <= bestKernel(); k++ {
		for name, batch := range map[string]int{"single": 1, "batch": benchmarkBatch} {
			b.Run(k.String()+"/"+name, func(b *testing.B) {
				e, err := loadEncoder(b.Context(), source, k)
				if err != nil {
					b.Fatal(err)
				}
				priority := map[string]Priority{"single": Interactive, "batch": Background}[name]
				measure(b, texts, batch, func(part []string) ([]float32, error) {
					vectors, err := e.Embed(b.Context(), priority, part)
					return slices.Concat(vectors...), err
				})
			})
		}
	}
}

// BenchmarkRerank scores the texts for the query BERT_QUERY.
func BenchmarkRerank(b *testing.B) {
	texts := benchmarkTexts(b)
	source := published(b, cmp.Or(os.Getenv("BERT_MODEL"), "cross-encoder/ms-marco-MiniLM-L6-v2"))
	query := os.Getenv("BERT_QUERY")
	for k := portableKernel; k <= bestKernel(); k++ {
		b.Run(k.String()+"/batch", func(b *testing.B) {
			e, err := loadCrossEncoder(b.Context(), source, k)
			if err != nil {
				b.Fatal(err)
			}
			measure(b, texts, benchmarkBatch, func(part []string) ([]float32, error) {
				return e.Score(b.Context(), query, part)
			})
		})
	}
}

func benchmarkTexts(b *testing.B) []string {
	content, err := os.ReadFile(os.Getenv("BERT_TEXTS"))
	if err != nil {
		b.Skipf("BERT_TEXTS: %v", err)
	}
	return slices.Collect(strings.Lines(string(content)))
}

// measure times compute for batches of the texts. If BERT_RESULTS names a file, the results are written there as
// little-endian floats, so that they can be compared with another program's.
func measure(b *testing.B, texts []string, batch int, compute func([]string) ([]float32, error)) {
	var results []float32
	start := cpuTime(b)
	for b.Loop() {
		results = results[:0]
		for part := range slices.Chunk(texts, batch) {
			values, err := compute(part)
			if err != nil {
				b.Fatal(err)
			}
			results = append(results, values...)
		}
	}
	b.ReportMetric(float64(b.N*len(texts))/(cpuTime(b)-start).Seconds(), "texts/cpu-s")

	path := os.Getenv("BERT_RESULTS")
	if path == "" {
		return
	}
	content, err := binary.Append(nil, binary.LittleEndian, results)
	if err == nil {
		err = os.WriteFile(path, content, 0o644)
	}
	if err != nil {
		b.Fatal(err)
	}
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
