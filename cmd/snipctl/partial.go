package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
)

// addPartialFlag declares --partial.
func addPartialFlag(cmd *cobra.Command, partial *bool) {
	cmd.Flags().BoolVar(partial, "partial", false, "leave out shards that are down, instead of failing")
}

// warnOfMissingShards tells the user which shards a partial result lacks, if any.
func (a *app) warnOfMissingShards(missing []string) {
	if len(missing) > 0 {
		fmt.Fprintf(a.stderr, "warning: the result lacks the documents of these shards, which are down: %s\n",
			display.Clean(strings.Join(missing, ", ")))
	}
}
