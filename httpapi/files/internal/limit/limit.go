package limit

import "fmt"

const (
	// MaxTextFile is the size limit of one document's text, in bytes. A longer text would exceed the limit on snippets
	// per document. A larger plain text file is split into several documents.
	MaxTextFile = 8 << 20
	// MaxMade is how many bytes of text a reader may produce for one document. It is above MaxTextFile because the text
	// of a cell or a note is counted more than once.
	MaxMade = 2 * MaxTextFile
	// CellBytes is the size of an empty cell in memory, which is charged to the limits.
	CellBytes = 16
	// MaxMarkup is the size limit of an HTML or Markdown file or a mail message, in bytes. They may have inline images.
	MaxMarkup = 64 << 20
	// MaxInMemory is the size limit of a zip, Office or Parquet file that is compressed, in an archive or on standard
	// input, in bytes.
	MaxInMemory = 256 << 20
	// MaxElements bounds the elements of a page, and of a paragraph, table or row of an Office file. Each takes a few
	// hundred bytes of memory.
	MaxElements = 500_000
	// MaxTableColumns bounds the columns of a table. Their names alone would exceed the size of a document's metadata.
	MaxTableColumns = 16384
	// MaxValue bounds a document as JSON. It is enough for the largest one with vectors as numbers.
	MaxValue = 64 << 20
	// MaxDepth is how deeply lists and objects may be nested in a value. Each level is parsed once more.
	MaxDepth = 40
	// MaxObjects bounds the objects and lists in a value, and the values in one of them. An array that is the whole
	// file is streamed, and has no limit.
	MaxObjects = 1_000_000
)

// These are the errors for input beyond MaxTextFile or MaxMade, MaxElements and MaxDepth.
var (
	ErrTooMuchText = fmt.Errorf("it has more than %d MiB of text, which is too much for one document; split it",
		MaxTextFile>>20)
	ErrElements = fmt.Errorf("it has more than %d elements; split it", MaxElements)
	ErrTooDeep  = fmt.Errorf("its lists and objects are nested more than %d levels deep", MaxDepth)
)
