package main

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
)

const (
	exitOK          = 0
	exitFailed      = 1
	exitUsage       = 2
	exitNotFound    = 3
	exitConflict    = 4
	exitUnavailable = 5
	exitUnknown     = 6
)

const exitCodesHelp = `Exit codes:
  0  success
  1  failure: the request was refused, data was lost, or a check failed
  2  mistake in the command line, the environment or the configuration file
  3  the collection, document, snippet or node doesn't exist
  4  conflict: the revision differs, or it already exists
  5  unavailable: no node could answer; try again
  6  unknown: the write failed but may have been applied; check before you repeat it`

// exitError is an error with its exit code.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return e.err.Error() }
func (e *exitError) Unwrap() error { return e.err }

// usagef returns the error of a mistake in the command line, the environment or the file.
func usagef(format string, args ...any) error {
	return &exitError{exitUsage, fmt.Errorf(format, args...)}
}

// reportedError is a failure that the command's output already shows.
type reportedError struct{ err error }

func (e *reportedError) Error() string { return e.err.Error() }
func (e *reportedError) Unwrap() error { return e.err }

// exit prints the error, unless the output already shows it, and returns the exit code.
func (a *app) exit(err error) int {
	if err == nil {
		return exitOK
	}
	var reported *reportedError
	if !errors.As(err, &reported) {
		// An error may quote a file's name or content. It keeps its line breaks, because some errors list commands.
		lines := strings.Split(remote.Message(err), "\n")
		for i := range lines {
			lines[i] = display.Clean(lines[i])
		}
		fmt.Fprintf(a.stderr, "snipctl: %s\n", strings.Join(lines, "\n"))
	}
	code := exitCode(err)
	if code == exitUsage && !a.started {
		fmt.Fprintln(a.stderr, "Run with --help for usage.")
	}
	return code
}

// exitCode maps an error to an exit code.
func exitCode(err error) int {
	var (
		own    *exitError
		answer *client.Error
	)
	switch {
	case errors.As(err, &own):
		return own.code
	case client.OutcomeUnknown(err):
		return exitUnknown
	case remote.IsUnavailable(err):
		return exitUnavailable
	case remote.IsMissing(err):
		return exitNotFound
	case errors.As(err, &answer) &&
		(answer.Status == http.StatusConflict || answer.Status == http.StatusPreconditionFailed):
		return exitConflict
	default:
		return exitFailed
	}
}
