package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// choice is a flag that takes one of a few words.
type choice struct {
	value *string
	of    []string
}

func oneOf(value *string, standard string, of ...string) *choice {
	*value = standard
	return &choice{value, of}
}

// Type is shown in the help text.
func (c *choice) Type() string { return "string" }

func (c *choice) String() string { return *c.value }

// Set implements pflag.Value.
func (c *choice) Set(text string) error {
	if !slices.Contains(c.of, text) {
		return fmt.Errorf("it must be one of %s", strings.Join(c.of, ", "))
	}
	*c.value = text
	return nil
}

// ownerFlag has the owners that were given as TYPE/ID.
type ownerFlag []wire.Owner

// Type is shown in the help text.
func (o *ownerFlag) Type() string { return "TYPE/ID" }

func (o *ownerFlag) String() string { return "" }

// Set implements pflag.Value.
func (o *ownerFlag) Set(text string) error {
	kind, id, ok := strings.Cut(text, "/")
	if !ok || kind == "" || id == "" {
		return errors.New("it must be TYPE/ID, for example agent/a1")
	}
	*o = append(*o, wire.Owner{Type: kind, ID: id})
	return nil
}

// one returns the owner of a flag that takes only one; nil if it isn't set.
func (o *ownerFlag) one() *wire.Owner {
	if len(*o) == 0 {
		return nil
	}
	return &(*o)[len(*o)-1]
}

// jsonFlag is a flag that takes JSON.
type jsonFlag json.RawMessage

// Type is shown in the help text.
func (j *jsonFlag) Type() string { return "json" }

func (j *jsonFlag) String() string { return string(*j) }

// Set implements pflag.Value.
func (j *jsonFlag) Set(text string) error {
	if !json.Valid([]byte(text)) {
		return errors.New(`it is not JSON; for example '{"lang":"en"}'`)
	}
	*j = jsonFlag(text)
	return nil
}

// readFlags are the flags of every command that reads.
type readFlags struct {
	consistency  string
	maxStaleness time.Duration
	minIndex     uint64
	isSet        func(flag string) bool
}

// add declares the flags, with a default level.
func (r *readFlags) add(cmd *cobra.Command, level string) {
	f := cmd.Flags()
	r.isSet = f.Changed
	f.Var(oneOf(&r.consistency, level, "local", "bounded", "session", "linearizable"), "consistency",
		"local, bounded, session or linearizable")
	f.DurationVar(&r.maxStaleness, "max-staleness", time.Second, "with --consistency bounded: how old the data may be")
	f.Uint64Var(&r.minIndex, "min-index", 0, "the log index that the response must include; implies --consistency session")
}

func (r *readFlags) options() []client.ReadOption {
	return []client.ReadOption{client.WithConsistency(r.level())}
}

func (r *readFlags) level() client.Consistency {
	if r.minIndex > 0 && !r.isSet("consistency") {
		return client.AtIndex(r.minIndex)
	}
	switch r.consistency {
	case "local":
		return client.Local()
	case "bounded":
		return client.Bounded(r.maxStaleness)
	case "session":
		return client.AtIndex(r.minIndex)
	default:
		return client.Linearizable()
	}
}

// writeFlags are the flags of every command that writes one thing.
type writeFlags struct {
	ifRevision uint64
	ifAbsent   bool
	key        string
	wait       bool
}

func (w *writeFlags) add(cmd *cobra.Command, absent bool) {
	f := cmd.Flags()
	f.Uint64Var(&w.ifRevision, "if-revision", 0, "fail unless the document has this revision")
	f.StringVar(&w.key, "idempotency-key", "", "apply the write once, however often it is sent with this key")
	if absent {
		f.BoolVar(&w.ifAbsent, "if-absent", false, "fail if it already exists")
		cmd.MarkFlagsMutuallyExclusive("if-absent", "if-revision")
	}
}

func (w *writeFlags) addWait(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&w.wait, "wait", false, "wait until the texts can be found by meaning, too")
}

func (w *writeFlags) options() []client.WriteOption {
	var opts []client.WriteOption
	if w.ifRevision > 0 {
		opts = append(opts, client.IfMatch(w.ifRevision))
	}
	if w.ifAbsent {
		opts = append(opts, client.IfAbsent())
	}
	if w.key != "" {
		opts = append(opts, client.IdempotencyKey(w.key))
	}
	if w.wait {
		opts = append(opts, client.WaitEmbedded())
	}
	return opts
}

// maxInput limits the input of one request. The server accepts no larger ones.
const maxInput = 64 << 20

// input reads a file, or standard input if name is "" or "-". A byte order mark is removed, and UTF-16 with one
// converted, so that JSON is recognized.
func (a *app) input(name string) ([]byte, error) {
	var in io.Reader
	if name == "" || name == "-" {
		in = a.standardInput()
	} else {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	in = files.UTF8(in)
	text, err := io.ReadAll(io.LimitReader(in, maxInput+1))
	if err != nil {
		return nil, fmt.Errorf("read the input: %w", err)
	}
	if len(text) > maxInput {
		return nil, fmt.Errorf("the input has more than %d bytes", maxInput)
	}
	return text, nil
}

// standardInput returns standard input. If that is a terminal, the user may not know that snipctl waits for text.
func (a *app) standardInput() io.Reader {
	if terminal(a.stdin) {
		fmt.Fprintln(a.stderr, "type the text, and end it with Ctrl-D on a line of its own:")
	}
	return a.stdin
}

// plainText returns input that must be text.
func plainText(raw []byte) (string, error) {
	if !utf8.Valid(raw) || bytes.IndexByte(raw, 0) >= 0 {
		return "", errors.New("the input is not UTF-8 text; convert it first, as with iconv -f windows-1252 -t utf-8")
	}
	return string(raw), nil
}
