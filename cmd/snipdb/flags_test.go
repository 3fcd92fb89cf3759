package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cmd/internal/server/node"
)

var updateReadme = flag.Bool("update-readme", false, "write the generated tables of the documentation")

// The table of flags in SETTINGS.md is generated:
// go test ./cmd/snipdb -run Readme -update-readme
func TestReadmeFlags(t *testing.T) {
	const page, begin, end = "../../deploy/manual/SETTINGS.md", "<!-- flags -->\n", "<!-- /flags -->"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, found := strings.Cut(string(text), begin)
	_, after, ended := strings.Cut(rest, end)
	if !found || !ended {
		t.Fatal("the table of flags has no marks")
	}
	want := before + begin + flagTable() + end + after
	if *updateReadme {
		err = os.WriteFile(page, []byte(want), 0o644)
	} else if want != string(text) {
		err = fmt.Errorf("%s is out of date: go test ./cmd/snipdb -run Readme -update-readme", page)
	}
	if err != nil {
		t.Error(err)
	}
}

func flagTable() string {
	var b strings.Builder
	b.WriteString("| flag | default | meaning |\n| --- | --- | --- |\n")
	serveFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value := f.DefValue
		switch {
		case f.Name == "node-id":
			value = "the host's name"
		case value == "" || value == "[]" || f.Value.Type() == "bytes" && value == "0":
			value = ""
		default:
			value = "`" + value + "`"
		}
		fmt.Fprintf(&b, "| `--%s` | %s | %s |\n", f.Name, value, f.Usage)
	})
	return b.String()
}

func serveFlags() *pflag.FlagSet {
	for _, c := range rootCommand(new(node.Config)).Commands() {
		if c.Name() == "serve" {
			return c.Flags()
		}
	}
	return pflag.NewFlagSet("none", pflag.ContinueOnError)
}
