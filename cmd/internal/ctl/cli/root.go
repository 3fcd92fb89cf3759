// Package cli has what snipctl's commands share: the session with its client, the settings and common flags, the
// checks and completion of a command line, and the exit codes.
package cli

import (
	"context"
	"io"
	"os"
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/settings"
)

// Program is snipctl, made of its version and its commands.
type Program struct {
	Version  string
	Commands []Commands
}

// Commands returns some of snipctl's commands.
type Commands func(*Session) []*cobra.Command

// Run runs a command line, and returns the exit code.
func (p Program) Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	s := &Session{Printer: display.NewPrinter(stdout, stderr), Stdin: stdin, Version: p.Version}
	root := s.Root(p.Commands)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	if s.cl != nil {
		s.cl.Close()
	}
	if err != nil && !s.started {
		err = &exitError{ExitUsage, err}
	}
	return s.exit(err)
}

// Root returns the tree of all commands, whose shared flags set the fields of s.
func (s *Session) Root(commands []Commands) *cobra.Command {
	root := &cobra.Command{
		Use:   "snipctl",
		Short: "Use and operate a snipdb cluster",
		Long: `snipctl talks to a snipdb cluster over HTTP.

  export SNIPCTL_ENDPOINTS=http://10.0.0.1:8001,http://10.0.0.2:8001
  snipctl status
  echo 'Some text' | snipctl doc put notes first
  snipctl search notes text

Each flag can also be set in the environment or in the YAML file given with --config:
--endpoints is SNIPCTL_ENDPOINTS or "endpoints:"; "bench kv --clients" is
SNIPCTL_BENCH_KV_CLIENTS or "clients:" under "bench:" and "kv:". Flags win over the
environment, which wins over the file.

` + exitCodesHelp,
		Version:       s.Version,
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Name() != cobra.ShellCompRequestCmd && cmd.Name() != cobra.ShellCompNoDescRequestCmd {
				if err := s.applySettings(cmd); err != nil {
					return err
				}
				// cobra looks at these only later, when an error is no longer one of the command line.
				if err := cmd.ValidateFlagGroups(); err != nil {
					return err
				}
				if err := s.check(); err != nil {
					return err
				}
				if err := checkConditions(cmd); err != nil {
					return err
				}
			}
			s.started = true
			return nil
		},
		RunE: needsCommand,
	}
	settings.ShortenHelp(root)
	f := root.PersistentFlags()
	f.StringSliceVar(&s.Endpoints, "endpoints", []string{defaultEndpoint},
		"addresses of the nodes, comma-separated; https:// or http:// may be left out")
	f.StringVar(&s.Token, "token", "", "bearer token; better set as SNIPCTL_TOKEN, or in a file")
	f.StringVar(&s.tokenFile, "token-file", "", "file with the bearer token")
	f.StringVar(&s.CertsDir, "certs-dir", "",
		"directory with ca.crt, and client.crt and client.key if you have them; for clusters with TLS")
	f.VarP(OneOf(&s.Output, "table", "table", "json"), "output", "o", "table or json")
	f.DurationVar(&s.Timeout, "timeout", 30*time.Second, "time limit of a request, including retries")
	f.StringVar(&s.configFile, "config", os.Getenv("SNIPCTL_CONFIG"), "YAML file with settings")
	root.AddCommand(s.versionCommand())
	for _, list := range commands {
		root.AddCommand(list(s)...)
	}
	root.SetFlagErrorFunc(checkFlag)
	s.finish(root)
	watchConditions(root)
	return root
}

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

func (s *Session) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of snipctl",
		RunE: func(*cobra.Command, []string) error {
			return s.Print(map[string]string{"version": s.Version, "go": runtime.Version()},
				display.Fields("snipctl", s.Version, "go", runtime.Version()))
		},
	}
}
