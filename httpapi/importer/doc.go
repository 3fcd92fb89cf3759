// Package importer turns files into documents.
//
// Open, Stream and ReadFile decompress the input and detect its file format (kinds.go). The reader for that format
// yields records, each either a set of named fields or a text. record.go then picks the id, the title and the text from
// the fields, and makes the remaining fields metadata. Tables and JSON are streamed, so a file may be larger than
// memory.
//
// Formats with structure are converted to Markdown. A text is divided into sections of blocks (sections.go, code.go),
// which split.go packs into snippets.
//
// Two rules hold for every reader. What it leaves out, it counts in Source.LeftOut. And its time and memory are linear
// in the size of its input after decompression, which unpackBudget limits; see limits_test.go.
//
// Word, Excel, PowerPoint and EPUB share one streaming reader on archive/zip and encoding/xml (container.go). For Excel,
// excelize gives either a stream of rows without the cells' types, or the types with the whole grid in memory. PDF is
// left to pdftotext: PDFium in WebAssembly finds the same words, but takes seconds of CPU time to start, and a node
// starts a process for each file. Tables and divided words are inferred from the positions that it gives (pdf_*.go).
//
// A Source yields documents in a fixed order, numbered from 1: by line in a file with one document per line, otherwise
// by position in the input. After a failure the user resumes from such a number, so the same input must always produce
// the same numbers.
//
// Any number of imports may run concurrently, but each Source is for one goroutine. Package-level values are read-only.
// Stateful objects, such as text decoders, decompressors and the HTML converter, are created for each file. The package
// must stay free of cgo, because snipctl links it.
package importer
