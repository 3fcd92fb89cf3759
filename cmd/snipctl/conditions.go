package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// conditionFlags are the flags that select the documents of a command. If such a flag is repeated, only its last value
// applies. snipctl warns of that instead of failing, because scripts written for earlier releases repeat a flag to
// override a default.
var conditionFlags = []string{"owner", "filter", "created-since", "created-before", "updated-since", "updated-before"}

// watchedValue wraps the value of one of the conditionFlags, and records every argument that the flag was given.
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

// warnOfRepeatedConditions warns of each of the conditionFlags that was given different values, because only the last
// value applies.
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

// repeatableOwnerFlag is an ownerFlag for a command that uses every owner given, so repeating the flag causes no
// warning.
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
