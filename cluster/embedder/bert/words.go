package bert

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"unsafe"
)

// maxWordTableBytes is the largest table of word embeddings that is copied into memory. The tables of English BERT
// models are smaller. That of a small multilingual model is four fifths of its weights, and a text needs only one row
// for each token.
const maxWordTableBytes = 128 << 20

// errWeightsChanged means that the file of a loaded model no longer has the values that it had.
var errWeightsChanged = errors.New("the model's weights file has changed since it was loaded: restart the node")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// wordTable has the input embedding of each token id. It is safe for concurrent use.
type wordTable interface {
	// read writes the embedding of a token to row, which has the table's width.
	read(row []float32, id int) error
}

// wordsInMemory is a wordTable in an arena.
type wordsInMemory []float32

func (w wordsInMemory) read(row []float32, id int) error {
	copy(row, w[id*len(row):])
	return nil
}

// wordsInFile is a wordTable that reads each row from the weights file. The page cache holds the frequent ones, and the
// kernel can take that memory back. The file isn't mapped, because a read error would then be a signal.
type wordsInFile struct {
	file   *tensorFile
	tensor tensor
	// checksums has the CRC-32C of each row. If somebody overwrites the file, no vector is made of two models' weights.
	checksums []uint32
}

func (w *wordsInFile) read(row []float32, id int) error {
	raw := make([]byte, len(row)*floatBytes[w.tensor.Type])
	if _, err := w.file.data.ReadAt(raw, w.tensor.Offsets[0]+int64(id*len(raw))); err != nil {
		return fmt.Errorf("read the model's weights file (if it was overwritten, restart the node): %w", err)
	}
	if err := decodeWeights(row, raw, w.tensor.Type); err != nil || checksum(row) != w.checksums[id] {
		return errWeightsChanged
	}
	return nil
}

func checksum(row []float32) uint32 {
	return crc32.Checksum(unsafe.Slice((*byte)(unsafe.Pointer(&row[0])), 4*len(row)), castagnoli)
}

// readsWordsFromFile reports whether a model's word embeddings stay in its file.
func (c *config) readsWordsFromFile() bool { return 4*c.Vocabulary*c.Hidden > maxWordTableBytes }

// words reads the table of word embeddings.
func (p *packer) words(name string, c *config) wordTable {
	if !c.readsWordsFromFile() {
		return wordsInMemory(p.table(name, c.Vocabulary, c.Hidden))
	}
	var table wordTable
	if p.err == nil {
		table, p.err = newWordsInFile(p.file, name, c.Vocabulary, c.Hidden)
	}
	return table
}

// newWordsInFile reads a table once, to check its values and to record their checksums.
func newWordsInFile(file *tensorFile, name string, rows, width int) (*wordsInFile, error) {
	t, err := file.find(name, []int{rows, width})
	if err != nil {
		return nil, err
	}
	w := &wordsInFile{file: file, tensor: t, checksums: make([]uint32, rows)}
	values := bufio.NewReaderSize(io.NewSectionReader(file.data, t.Offsets[0], t.Offsets[1]-t.Offsets[0]), 1<<20)
	raw := make([]byte, width*floatBytes[t.Type])
	row := make([]float32, width)
	for id := range rows {
		if _, err := io.ReadFull(values, raw); err != nil {
			return nil, fmt.Errorf("read the tensor %s: %w", name, err)
		}
		if err := decodeWeights(row, raw, t.Type); err != nil {
			return nil, fmt.Errorf("the tensor %s %w", name, err)
		}
		w.checksums[id] = checksum(row)
	}
	return w, nil
}
