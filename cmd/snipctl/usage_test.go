package main

import (
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
)

func TestUsageErrorMessages(t *testing.T) {
	for line, want := range map[string]string{
		"doc get notes":                    "ID is missing: snipctl doc get COLLECTION ID",
		"doc get":                          "COLLECTION and ID are missing",
		"doc append notes a b":             `unexpected argument "b": snipctl doc append COLLECTION ID`,
		"status now":                       `unexpected argument "now"`,
		"stauts":                           `there is no command "snipctl stauts"; did you mean status?`,
		"doc gett notes a":                 `there is no command "snipctl doc gett"; did you mean get?`,
		"status --endpoint http://a:1":     `"snipctl status" has no flag --endpoint; did you mean --endpoints?`,
		"doc get notes a --consistenci x":  "did you mean --consistency?",
		"status --frobnicate":              "has no flag --frobnicate\n",
		"limits set --token t1=10":         "the limit of a token is set with --for-token",
		"limits set --collection notes=1x": "must be a number",
	} {
		got := snipctl(t, "", "", strings.Fields(line)...)
		if got.Code != cli.ExitUsage || !strings.Contains(got.ErrOut, want) {
			t.Errorf("snipctl %s: code %d, %q; want %q", line, got.Code, got.ErrOut, want)
		}
	}
}

func TestShellCompletion(t *testing.T) {
	url := ctltest.SampleNode(t)
	for line, want := range map[string]string{
		"members remove ":    "n1 n2 n3",
		"members rm n2":      "n2",
		"transfer-leader ":   "n1 n2 n3",
		"doc get no":         "notes",
		"collection rm ":     "notes news",
		"import ":            "notes news",
		"search ":            "notes news",
		"collection create ": "",
		"doc get notes ":     "",
	} {
		words := strings.Split(line, " ")
		got := snipctl(t, "", "", append([]string{"__completeNoDesc", "--endpoints", url}, words...)...)
		found, _, _ := strings.Cut(got.Out, ":")
		if found = strings.Join(strings.Fields(found), " "); found != want {
			t.Errorf("%q completes to %q, want %q (%s)", line, found, want, got.ErrOut)
		}
	}
}
