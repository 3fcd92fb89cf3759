// Package files is the importer: it reads file formats, and turns files into documents. It stores nothing. Three other
// packages build on it:
//
//   - sandbox runs the importer in a child process, for files that are uploaded to a node.
//   - store decides what a file writes and deletes, for uploads and for snipctl.
//   - cmd/internal/ctl/ingest is snipctl import, which calls files and store.
//
// Open, Stream and ReadFile decompress the input and detect its file format. The reader for that format yields records,
// each either a set of named fields or a text. The id, the title and the text are then picked from the fields, and the
// remaining fields become metadata. Formats with structure are converted to Markdown, and each text is split into
// snippets. Tables and JSON are streamed, so a file may be larger than memory.
//
// Every reader follows two rules. It counts whatever it leaves out in Source.LeftOut. And its time and memory are
// linear in the decompressed size of its input, which is limited; see limits_test.go.
//
// A Source yields documents in a fixed order, numbered from 1: by line in a file with one document per line, otherwise
// by position in the input. After a failure the user resumes from such a number, so the same input must always produce
// the same numbers.
//
// Any number of imports may run concurrently, but each Source is for one goroutine. Package-level values are read-only.
// Stateful objects, such as text decoders, decompressors and the HTML converter, are created for each file. The package
// must stay free of cgo, because snipctl links it.
//
// # Files
//
//	source.go, file.go           Open, Stream and ReadFile, and archives
//	folder.go, gitignore.go      the files of a folder
//	unpack.go, encoding.go       decompressing and decoding a file
//	kinds.go                     the list of formats, and their detection
//	formats.go                   records from HTML, PDF, Word, PowerPoint, EPUB and Parquet
//	text.go, frontmatter*.go     plain text, and Markdown with its front matter
//	code.go, godoc.go            source code, and the documentation of Go packages
//	mail.go, notebook.go         mail, and Jupyter notebooks
//	json.go, exports.go          JSON, and the documents inside exports
//	enclosing.go, parts.go       what a record inherits from the objects around it; the parts of its text
//	message*.go, branches.go     the speakers, times, parts and discarded branches of chats
//	markup.go                    the HTML and the struck-out parts that a record declares
//	zones.go                     time zones
//	table*.go, cells.go          CSV, and its numbers and dates
//	column_types.go              PostgreSQL's JSON, arrays and booleans in CSV
//	header*.go, sheet*.go        the header of a table, and records from Excel's sheets
//	record.go, row.go, ids.go    the document of a record, and its id
//	extended.go                  a document of the HTTP API that has further keys
//	owner.go                     a file that names another owner than its caller
//	vectors*.go, columns.go      a record's vector and owner, and the note on what each column became
//	metric.go                    vectors that a new collection would scale
//	split.go, chunk.go           splitting a text into snippets, and a document into writes
//	metadata.go                  SetMetadata
//
// # Internal packages
//
// They know nothing of records, options or ids. Each imports only those below it:
//
//	office, pdf, parquet    Word, Excel, PowerPoint and EPUB; PDF; Parquet
//	html                    web pages, the chapters of books, and the head of pdftotext's output
//	tabular                 cells, and tables in Markdown
//	postgres                the text forms of vectors and arrays
//	split                   texts into snippets
//	markup                  the notation that all readers write
//	limit, report, textenc  what a file may cost; what is left out; encodings and line ends
//	lazy                    regular expressions that are compiled on first use
//
// Most tests of the formats are in this package, because they check the documents that a file becomes.
package files
