// Package admin has snipctl's commands for operators. Each file is named after its command. The packages bench and
// doctor do the work of the commands of those names.
package admin

import (
	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
)

// Commands returns the commands of this package.
func Commands(s *cli.Session) []*cobra.Command {
	return []*cobra.Command{
		statusCommand(s), waitCommand(s), checkCommand(s), doctorCommand(s), topCommand(s), benchCommand(s),
		membersCommand(s), transferCommand(s), shardsCommand(s), snapshotCommand(s), backupCommand(s),
		limitsCommand(s), tokenCommand(s), purgeCommand(s),
	}
}
