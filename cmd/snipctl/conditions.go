package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// conditionFlags say which documents a command covers. If one is repeated, its last value counts. That is only a
// warning, because released scripts override a default that way.
var conditionFlags = []string{"owner", "filter", "created-since", "created-before", "updated-since", "updated-before"}

// watchedValue is the value of a condition's flag, with all texts that it was given.
type watchedValue struct {
	pflag.Value
	given []string
}

// Set implements pflag.Value.
func (v *watchedValue) Set(text string) error {
	v.given = append(v.given, text)
	return v.Value.Set(text)
}

// watchConditions prepares a command and its subcommands for warnOfRepeatedConditions.
func watchConditions(cmd *cobra.Command) {
	for _, name := range conditionFlags {
		flag := cmd.Flags().Lookup(name)
		if flag == nil {
			continue
		}
		if _, allCount := flag.Value.(*repeatableOwnerFlag); !allCount {
			flag.Value = &watchedValue{Value: flag.Value}
		}
	}
	for _, sub := range cmd.Commands() {
		watchConditions(sub)
	}
}

// warnOfRepeatedConditions names the flags that were given a value which doesn't count.
func (a *app) warnOfRepeatedConditions(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		value, watched := flag.Value.(*watchedValue)
		if !watched {
			return
		}
		given := slices.Compact(slices.Clone(value.given))
		if len(given) < 2 {
			return
		}
		warning := fmt.Sprintf("--%s is repeated, and only the last one counts: %s", flag.Name, given[len(given)-1])
		switch {
		case flag.Name != "owner":
		case cmd.Flags().Lookup("owners") != nil:
			warning += "; for several owners, use --owners"
		case cmd.Flags().Lookup("read-owner") != nil:
			warning += "; to read further owners, use --read-owner"
		}
		a.warn(warning)
	})
}

// repeatableOwnerFlag is an ownerFlag all of whose owners count.
type repeatableOwnerFlag struct{ ownerFlag }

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
	if len(texts) == 0 && cmd.Flags().Changed("owners") {
		return nil, usagef("--owners is empty: name at least one owner")
	}
	var owners ownerFlag
	for _, text := range texts {
		if err := owners.Set(text); err != nil {
			return nil, usagef("--owners has %q: %v", text, err)
		}
	}
	return owners, nil
}
