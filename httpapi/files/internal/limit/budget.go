package limit

import (
	"archive/zip"
	"fmt"
	"io"
	"sync/atomic"
)

// A file may have freeUnpacked bytes after decompression, and maxRatio more for each of its own bytes. Text shrinks to
// a third and spreadsheets to a twentieth; only files that were made to exhaust their reader come near this limit.
const (
	freeUnpacked = 32 << 20
	maxRatio     = 200
)

// ErrUnpacked is the error of a file that exceeds its Budget.
var ErrUnpacked = fmt.Errorf("after decompression it has more than %d MiB plus %d times its size; "+
	"if that is right, unpack it first", freeUnpacked>>20, maxRatio)

// Budget limits what all layers of compression in one file produce together.
type Budget struct {
	read  *atomic.Int64 // the bytes read of the whole input
	start int64         // the value of read when this file began
	// Size is the file's size if it is read with random access. If it is 0, only the bytes read so far count, so that
	// a decompression bomb is refused early.
	Size int64
	// Used counts the bytes produced. A reader adds what it repeats, such as the shared texts of a workbook.
	Used int64
}

// NewBudget returns the budget of a file that begins now. read counts the bytes that are read of the whole input.
func NewBudget(read *atomic.Int64) Budget { return Budget{read: read, start: read.Load()} }

// Left returns how many more bytes the file may produce. It is negative once the budget is exceeded.
func (b *Budget) Left() int64 {
	size := b.Size
	if size == 0 {
		size = b.read.Load() - b.start
	}
	return freeUnpacked + maxRatio*size - b.Used
}

// Allows reports whether a file of a zip archive may be read, judging by its header.
func (b *Budget) Allows(file *zip.File) bool {
	size := file.UncompressedSize64
	return size <= uint64(max(b.Left(), 0)) && size <= freeUnpacked+maxRatio*file.CompressedSize64
}

// Exceeded reports whether the file has produced more than it may.
func (b *Budget) Exceeded() bool { return b.Left() < 0 }

// Limit returns a reader of decompressed data that fails once the budget is used up.
func (b *Budget) Limit(r io.Reader) io.Reader { return &budgetReader{r, b} }

type budgetReader struct {
	r      io.Reader
	budget *Budget
}

func (r *budgetReader) Read(p []byte) (int, error) {
	if r.budget.Exceeded() {
		return 0, ErrUnpacked
	}
	n, err := r.r.Read(p)
	r.budget.Used += int64(n)
	return n, err
}
