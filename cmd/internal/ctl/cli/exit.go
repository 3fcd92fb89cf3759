package cli

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
)

// The exit codes, which exitCodesHelp explains.
const (
	ExitOK          = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitNotFound    = 3
	ExitConflict    = 4
	ExitUnavailable = 5
	ExitUnknown     = 6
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

// Usagef returns the error of a mistake in the command line, the environment or the file.
func Usagef(format string, args ...any) error {
	return &exitError{ExitUsage, fmt.Errorf(format, args...)}
}

// NotFoundf returns the error of a collection, a document or a node that doesn't exist.
func NotFoundf(format string, args ...any) error {
	return &exitError{ExitNotFound, fmt.Errorf(format, args...)}
}

// Unavailable gives an error the exit code that tells the user to try again.
func Unavailable(err error) error { return &exitError{ExitUnavailable, err} }

// Reported wraps a failure that the command's output already shows, so that it only sets the exit code.
func Reported(err error) error { return &reportedError{err} }

type reportedError struct{ err error }

func (e *reportedError) Error() string { return e.err.Error() }

func (e *reportedError) Unwrap() error { return e.err }

// exit prints the error, unless the output already shows it, and returns the exit code.
func (s *Session) exit(err error) int {
	if err == nil {
		return ExitOK
	}
	if !errors.As(err, new(*reportedError)) {
		// An error may quote a file's name or content. It keeps its line breaks, because some errors list commands.
		lines := strings.Split(remote.Message(err), "\n")
		for i := range lines {
			lines[i] = display.Clean(lines[i])
		}
		fmt.Fprintf(s.Stderr, "snipctl: %s\n", strings.Join(lines, "\n"))
	}
	code := exitCode(err)
	if code == ExitUsage && !s.started {
		fmt.Fprintln(s.Stderr, "Run with --help for usage.")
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
		return ExitUnknown
	case remote.IsUnavailable(err):
		return ExitUnavailable
	case remote.IsMissing(err):
		return ExitNotFound
	case errors.As(err, &answer) &&
		(answer.Status == http.StatusConflict || answer.Status == http.StatusPreconditionFailed):
		return ExitConflict
	default:
		return ExitFailed
	}
}
