// Command snipctl is the command line of snipdb for users and operators. It only uses the HTTP
// API, through httpapi/client. `snipctl --help` describes its settings and exit codes.
//
// main.go lists the commands, and most have a file of their name. The commands of `doc` are in document.go and many.go.
// The commands share:
//
//   - app.go, config.go, readflags.go and usage.go: the client, the settings, common flags, and mistakes in them;
//   - output.go and fit.go: JSON, and tables that fit the terminal; hits.go and snippet_text.go: search results;
//   - exit.go and retries.go: exit codes, and what the user sees while a request is retried;
//   - survey.go and shards.go: asking all endpoints for their status, and merging the responses.
//
// The packages ingest, mcpserver, bench and doctor in cmd/internal/ctl do the work of import, mcp, bench and doctor.
//
// # A new field of a document
//
// It reaches JSON input and output through package wire. To give it a flag and a row in the table, see docFlags,
// documentInput and documentFields in document.go. The command that patches a document has flags of its own.
package main
