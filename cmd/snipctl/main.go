package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/settings"
)

// version is set by the linker (see Makefile).
var version = "unknown"

func init() { version = settings.Version(version) }

func main() {
	os.Exit(run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run is the whole program; tests call it too. The first signal cancels the command, which then
// reports its progress. The second one ends the process.
func run(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	return runContext(ctx, args, stdin, stdout, stderr)
}

func runContext(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	a := &app{stdin: stdin, stdout: stdout, stderr: &lockedWriter{Writer: stderr}, environ: os.Environ()}
	root := a.rootCommand()
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	a.close()
	if err != nil && !a.started {
		err = &exitError{exitUsage, err}
	}
	return a.exit(err)
}

func (a *app) rootCommand() *cobra.Command {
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
		Version:       version,
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Name() != cobra.ShellCompRequestCmd && cmd.Name() != cobra.ShellCompNoDescRequestCmd {
				if err := a.applySettings(cmd); err != nil {
					return err
				}
				// cobra looks at these only later, when an error is no longer one of the command line.
				if err := cmd.ValidateFlagGroups(); err != nil {
					return err
				}
				if err := a.check(); err != nil {
					return err
				}
				if err := checkConditions(cmd); err != nil {
					return err
				}
			}
			a.started = true
			return nil
		},
		RunE: needsCommand,
	}
	f := root.PersistentFlags()
	f.StringSliceVar(&a.endpoints, "endpoints", []string{defaultEndpoint},
		"addresses of the nodes, comma-separated; https:// or http:// may be left out")
	f.StringVar(&a.token, "token", "", "bearer token; better set as SNIPCTL_TOKEN, or in a file")
	f.StringVar(&a.tokenFile, "token-file", "", "file with the bearer token")
	f.StringVar(&a.certsDir, "certs-dir", "",
		"directory with ca.crt, and client.crt and client.key if you have them; for clusters with TLS")
	f.VarP(oneOf(&a.output, "table", "table", "json"), "output", "o", "table or json")
	f.DurationVar(&a.timeout, "timeout", 30*time.Second, "time limit of a request, including retries")
	f.StringVar(&a.configFile, "config", os.Getenv("SNIPCTL_CONFIG"), "YAML file with settings")
	root.AddCommand(
		a.docCommand(), a.collectionCommand(),
		a.searchCommand(), a.importCommand(), a.exportCommand(), a.changesCommand(),
		a.statusCommand(), a.waitCommand(), a.checkCommand(), a.doctorCommand(), a.topCommand(),
		a.membersCommand(), a.transferCommand(), a.snapshotCommand(), a.backupCommand(), a.limitsCommand(), a.tokenCommand(),
		a.purgeCommand(), a.mcpCommand(), a.benchCommand(), a.shardsCommand(), a.versionCommand(),
	)
	root.SetFlagErrorFunc(checkFlag)
	a.finish(root)
	watchConditions(root)
	return root
}
