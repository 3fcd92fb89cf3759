package settings

import (
	"encoding/json"
	"errors"
	"io"
	"text/tabwriter"

	"github.com/spf13/pflag"
)

// Output is the flag --output: table or json.
type Output string

// Register declares the flag, with the default table.
func (f *Output) Register(flags *pflag.FlagSet) {
	*f = "table"
	flags.VarP(f, "output", "o", "table or json")
}

// Type is shown in the help text.
func (f *Output) Type() string { return "format" }

func (f *Output) String() string { return string(*f) }

// Set implements pflag.Value.
func (f *Output) Set(text string) error {
	if text != "table" && text != "json" {
		return errors.New("it must be table or json")
	}
	*f = Output(text)
	return nil
}

// Print writes value as JSON, or the lines of table in columns.
func (f *Output) Print(w io.Writer, value any, table func(io.Writer)) error {
	if *f == "json" {
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", "  ")
		return encoder.Encode(value)
	}
	columns := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	table(columns)
	return columns.Flush()
}
