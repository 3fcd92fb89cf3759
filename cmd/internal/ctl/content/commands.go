// Package content has snipctl's commands for documents and collections. Each file is named after its command, and those
// of `doc` begin with "document". The packages ingest and mcpserver do the work of import and mcp.
//
// # A new field of a document
//
// It reaches JSON input and output through package wire. To give it a flag and a row in the table, see docFlags,
// documentInput and documentFields in document.go. The command that patches a document has flags of its own.
package content

import (
	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
)

// Commands returns the commands of this package.
func Commands(s *cli.Session) []*cobra.Command {
	return []*cobra.Command{
		docCommand(s), collectionCommand(s), searchCommand(s), importCommand(s), exportCommand(s), changesCommand(s),
		mcpCommand(s),
	}
}
