package bert

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
)

// Word embeddings that are read from the file give the same vectors, and none if the file is overwritten.
func TestWordsInTheFile(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	folder := berttest.Encoder(1).Write(t)
	e, err := LoadEncoder(t.Context(), open(t, folder))
	must(err)
	embed := func() ([][]float32, error) { return e.Embed(t.Context(), Interactive, letters(5, 20)) }
	want, err := embed()
	must(err)

	file, err := os.OpenFile(filepath.Join(folder, weightsFile), os.O_RDWR, 0)
	must(err)
	defer file.Close()
	info, err := file.Stat()
	must(err)
	tensors, err := openSafetensors(file, info.Size())
	must(err)
	const name = "embeddings.word_embeddings.weight"
	shape := tensors.tensors[name].Shape
	e.network.words, err = newWordsInFile(tensors, name, shape[0], shape[1])
	must(err)
	got, err := embed()
	must(err)
	if !slices.EqualFunc(got, want, slices.Equal) {
		t.Error("the vectors differ from those with the table in memory")
	}

	other, err := os.ReadFile(filepath.Join(berttest.Encoder(2).Write(t), weightsFile))
	must(err)
	_, err = file.WriteAt(other, 0)
	must(err)
	if _, err := embed(); !errors.Is(err, errWeightsChanged) {
		t.Errorf("with another model's weights in the file: %v", err)
	}
	must(file.Truncate(0))
	if _, err := embed(); err == nil {
		t.Error("embedded a text with an empty file")
	}
}

func TestAMultilingualVocabularyTakesNoMemoryForItsEmbeddings(t *testing.T) {
	// These are the sizes of paraphrase-multilingual-MiniLM-L12-v2, whose file has 470 MB.
	c := &config{Type: "bert", Vocabulary: 250037, Positions: 512, Types: 2, Layers: 12, Hidden: 384, Intermediate: 1536}
	if mib := c.memoryBytes(bestKernel()) >> 20; mib < 50 || mib > 130 {
		t.Errorf("it takes %d MiB", mib)
	}
}
