package settings

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ShortenHelp makes the help of a command and its subcommands list a switch as --force, and not as
// --force[=true|false].
func ShortenHelp(root *cobra.Command) {
	printUsage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			if flag.Value.Type() == "bool" {
				flag.Value = struct{ pflag.Value }{flag.Value} // hides the method IsBoolFlag, which pflag looks for
			}
		})
		return printUsage(cmd)
	})
}
