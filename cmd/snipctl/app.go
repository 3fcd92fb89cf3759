package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/client"
)

// defaultEndpoint is the default address of snipdb serve.
const defaultEndpoint = "127.0.0.1:8001"

// maxAnswerBytes leaves room for the largest document that appends can make: 10,000 snippets of 1 MiB.
const maxAnswerBytes = 16 << 30

// app is one run of snipctl: its streams and the flags that all commands share.
type app struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	environ        []string

	endpoints  []string
	token      string
	certsDir   string
	tokenFile  string
	output     string
	timeout    time.Duration
	configFile string

	// hasOwnTimeout is set if the timeout is from a flag, the environment or the file.
	hasOwnTimeout bool
	// started is true once the command line is parsed. Errors before that are usage errors.
	started bool
	// statusForbidden is set once a node has refused to show the cluster's status to this token.
	statusForbidden bool
	// explainsWarnings is set by a command that says itself why vectors are missing.
	explainsWarnings bool
	cl               *client.Client
	retries          retryMonitor
}

// check validates the flags that all commands share.
func (a *app) check() error {
	if a.timeout <= 0 {
		return fmt.Errorf("--timeout must be above 0, not %s", a.timeout)
	}
	if len(a.endpoints) == 0 {
		return errors.New("--endpoints is empty")
	}
	if a.tokenFile != "" && a.token == "" {
		text, err := os.ReadFile(a.tokenFile)
		if err != nil {
			return fmt.Errorf("--token-file: %w", err)
		}
		a.token = strings.TrimSpace(string(text))
	}
	scheme := "http://"
	if a.certsDir != "" {
		scheme = "https://"
	}
	for i, endpoint := range a.endpoints {
		endpoint = strings.TrimRight(strings.TrimSpace(endpoint), "/")
		if !strings.Contains(endpoint, "://") {
			endpoint = scheme + endpoint
		}
		u, err := url.Parse(endpoint)
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			return fmt.Errorf("--endpoints: %q is not a base URL such as %s", a.endpoints[i], scheme+defaultEndpoint)
		}
		if a.certsDir != "" && u.Scheme != "https" {
			return fmt.Errorf("--endpoints: %q must begin with https://, because of --certs-dir", a.endpoints[i])
		}
		a.endpoints[i] = endpoint
	}
	return nil
}

// client returns the client for all endpoints.
func (a *app) client() (*client.Client, error) {
	if a.cl == nil {
		o := a.clientOptions()
		o.OnRetry = a.retrying
		if !a.hasOwnTimeout && o.Timeout == client.DefaultTimeout {
			// 0 also means client.DefaultTimeout, but lets --wait take longer while embedding makes progress.
			o.Timeout = 0
		}
		cl, err := client.New(a.endpoints, o)
		if err != nil {
			return nil, fmt.Errorf("set up the client: %w", err)
		}
		a.cl = cl
	}
	return a.cl, nil
}

func (a *app) clientOptions() client.Options {
	// By the second product, a node knows that this snipctl understands an incomplete response.
	agent := "snipctl/" + version + " snipdb-go/0.2"
	return client.Options{
		Token: a.token, CertsDir: a.certsDir, Timeout: a.timeout, UserAgent: agent, OnWarning: a.warn,
		MaxAnswerBytes: maxAnswerBytes,
	}
}

func (a *app) warn(warning string) {
	if !a.explainsWarnings {
		fmt.Fprintln(a.stderr, "warning:", display.Clean(warning))
	}
}

func (a *app) close() {
	if a.cl != nil {
		a.cl.Close()
	}
}

// terminal reports whether a stream is a terminal.
func terminal(stream any) bool {
	if locked, ok := stream.(*lockedWriter); ok {
		stream = locked.Writer
	}
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	return term.IsTerminal(int(f.Fd())) && os.Getenv("TERM") != "dumb"
}

// colors reports whether a terminal may get escape sequences for colours and bold text (https://no-color.org).
func (a *app) colors() bool {
	return !slices.ContainsFunc(a.environ, func(variable string) bool {
		value, ok := strings.CutPrefix(variable, "NO_COLOR=")
		return ok && value != ""
	})
}

// commandBody is a command that needs a client.
type commandBody func(ctx context.Context, cl *client.Client, args []string) error

// run makes a cobra command's RunE from its body.
func (a *app) run(body commandBody) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		cl, err := a.client()
		if err != nil {
			return err
		}
		ctx, giveUp := context.WithCancelCause(cmd.Context())
		defer giveUp(nil)
		if !a.hasOwnTimeout {
			a.retries.giveUp = giveUp
		}
		err = body(ctx, cl, args)
		if gaveUp := (*exitError)(nil); err != nil && errors.As(context.Cause(ctx), &gaveUp) {
			return gaveUp
		}
		return err
	}
}

// group returns a command that only has subcommands.
func group(use, short string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, RunE: needsCommand}
	cmd.AddCommand(subs...)
	return cmd
}

func needsCommand(cmd *cobra.Command, _ []string) error {
	_ = cmd.Help()
	return usagef("%s needs a command", cmd.CommandPath())
}
