package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/httpapi/client"
)

// Arguments in Use lines that the shell completes with names from the cluster.
const (
	ArgCollection = "COLLECTION"
	ArgNode       = "NODE"
)

// completionTimeout limits how long the shell waits for completions.
const completionTimeout = time.Second

// aliases are short names of commands.
var aliases = map[string]string{"list": "ls", "delete": "rm", "remove": "rm"}

// finish sets what follows from the Use lines of a command and its subcommands: argument checks,
// completion and aliases.
func (s *Session) finish(cmd *cobra.Command) {
	if alias := aliases[cmd.Name()]; alias != "" {
		cmd.Aliases = append(cmd.Aliases, alias)
	}
	if !cmd.HasSubCommands() {
		cmd.Args = checkArguments
		cmd.ValidArgsFunction = s.completeArgument
		if cmd.Flags().Lookup("collection") != nil {
			_ = cmd.RegisterFlagCompletionFunc("collection", s.completeCollection) // fails for an unknown flag only
		}
		return
	}
	cmd.Args = checkCommand
	for _, sub := range cmd.Commands() {
		s.finish(sub)
	}
}

// argumentNames returns the arguments in the Use line. Those in brackets are optional, and with dots the
// last one may be several.
func argumentNames(cmd *cobra.Command) []string { return strings.Fields(cmd.Use)[1:] }

// checkArguments returns an error that names missing or extra arguments.
func checkArguments(cmd *cobra.Command, args []string) error {
	names := argumentNames(cmd)
	if len(args) > len(names) && !strings.HasSuffix(strings.TrimSuffix(cmd.Use, "]"), "...") {
		return fmt.Errorf("unexpected argument %q: %s", args[len(names)], cmd.UseLine())
	}
	missing := slices.DeleteFunc(names[min(len(args), len(names)):], func(name string) bool { return strings.HasPrefix(name, "[") })
	if len(missing) == 0 {
		return nil
	}
	verb := " is missing: "
	if len(missing) > 1 {
		verb = " are missing: "
	}
	return errors.New(strings.Join(missing, " and ") + verb + cmd.UseLine())
}

// checkCommand is for commands that only have subcommands: an argument is a misspelled one.
func checkCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return fmt.Errorf("there is no command \"%s %s\"%s", cmd.CommandPath(), args[0], didYouMean(cmd, args[0], ""))
}

// checkFlag adds suggestions to the error of a flag that does not exist.
func checkFlag(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) || unknown.GetSpecifiedShortnames() != "" {
		return err
	}
	// cobra only suggests commands, so make one for each flag.
	flags := &cobra.Command{}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		flags.AddCommand(&cobra.Command{Use: f.Name, Run: func(*cobra.Command, []string) {}})
	})
	return fmt.Errorf("%q has no flag --%s%s",
		cmd.CommandPath(), unknown.GetSpecifiedName(), didYouMean(flags, unknown.GetSpecifiedName(), "--"))
}

// didYouMean suggests subcommands with similar names.
func didYouMean(cmd *cobra.Command, typed, prefix string) string {
	cmd.SuggestionsMinimumDistance = 2
	names := cmd.SuggestionsFor(typed)
	if len(names) == 0 {
		return ""
	}
	return "; did you mean " + prefix + strings.Join(names, " or "+prefix) + "?"
}

// completeArgument returns completions for the next argument.
func (s *Session) completeArgument(
	cmd *cobra.Command, args []string, typed string,
) ([]string, cobra.ShellCompDirective) {
	names := argumentNames(cmd)
	if len(args) >= len(names) {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	switch name := strings.Trim(names[len(args)], "[]"); {
	case name == ArgCollection:
		return s.completeCollection(cmd, args, typed)
	case name == ArgNode:
		return s.completeWith(cmd, typed, func(ctx context.Context) []string {
			var ids []string
			if status, err := survey.Merge(s.Survey(ctx)); err == nil {
				for _, n := range status.Nodes {
					ids = append(ids, n.ID)
				}
			}
			return ids
		})
	case strings.HasPrefix(name, "FILE"):
		return nil, cobra.ShellCompDirectiveDefault
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

func (s *Session) completeCollection(
	cmd *cobra.Command, _ []string, typed string,
) ([]string, cobra.ShellCompDirective) {
	return s.completeWith(cmd, typed, func(ctx context.Context) []string {
		cl, err := s.Client()
		if err != nil {
			return nil
		}
		var names []string
		page, _, err := cl.ListCollections(ctx, 0, "", client.WithConsistency(client.Local()))
		if err == nil {
			for _, c := range page.Items {
				names = append(names, c.Name)
			}
		}
		return names
	})
}

// completeWith completes with names from the cluster, if it can be reached with the flags so far.
func (s *Session) completeWith(
	cmd *cobra.Command, typed string, ask func(context.Context) []string,
) ([]string, cobra.ShellCompDirective) {
	if s.applySettings(cmd) != nil || s.check() != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
	defer cancel()
	found := slices.DeleteFunc(ask(ctx), func(name string) bool { return !strings.HasPrefix(name, typed) })
	return found, cobra.ShellCompDirectiveNoFileComp
}

// Group returns a command that only has subcommands.
func Group(use, short string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, RunE: needsCommand}
	cmd.AddCommand(subs...)
	return cmd
}

func needsCommand(cmd *cobra.Command, _ []string) error {
	_ = cmd.Help()
	return Usagef("%s needs a command", cmd.CommandPath())
}
