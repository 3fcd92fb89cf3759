package main

import (
	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/settings"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// watchConditions prepares a command and its subcommands for checkConditions.
func watchConditions(cmd *cobra.Command) {
	settings.WatchConditions(cmd.Flags())
	for _, sub := range cmd.Commands() {
		watchConditions(sub)
	}
}

// checkConditions refuses a condition that would be ignored. Lists and counts take an empty filter as none, as reads do
// in the clients.
func checkConditions(cmd *cobra.Command) error {
	if cmd.Name() == "list" || cmd.Name() == "count" {
		return settings.CheckConditions(cmd.Flags(), "filter")
	}
	return settings.CheckConditions(cmd.Flags())
}

// repeatableOwnerFlag is an ownerFlag for a command that uses every owner given.
type repeatableOwnerFlag struct{ ownerFlag }

// Repeatable implements settings.Repeatable.
func (*repeatableOwnerFlag) Repeatable() {}

// addOwners declares --owners for a read that has --owner.
func addOwners(cmd *cobra.Command) {
	cmd.Flags().StringSlice("owners", nil, "only documents of these owners, as TYPE/ID; comma-separated or repeated")
	cmd.MarkFlagsMutuallyExclusive("owner", "owners")
}

// ownersOf returns the owners of --owners, or nil without that flag.
func ownersOf(cmd *cobra.Command) ([]wire.Owner, error) {
	texts, err := cmd.Flags().GetStringSlice("owners")
	if err != nil {
		return nil, err
	}
	var owners ownerFlag
	for _, text := range texts {
		if err := owners.Set(text); err != nil {
			return nil, usagef("--owners has %q: %v", text, err)
		}
	}
	return owners, nil
}
