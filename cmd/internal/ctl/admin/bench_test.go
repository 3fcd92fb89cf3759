package admin

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
)

// If the load generator couldn't keep up with an open loop, the latencies are marked as lower bounds.
func TestTableOfAnOverloadedOpenLoop(t *testing.T) {
	full := bench.Summary{Count: 28, NotStarted: 572, P50: 1400, P99: 2900}
	calm := bench.Summary{Count: 28, P50: 1.4, P99: 2.9}
	var b bytes.Buffer
	p := &display.Printer{Stdout: &b, Output: "table"}
	r := &bench.WorkflowResult{Create: full, Workflow: full, Embed: calm}
	if err := printWorkflows(p, []*bench.WorkflowResult{r}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"NOT STARTED", " 572 ", "≥2900ms", " 2.90ms"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
}

func TestOpenRateIsValidated(t *testing.T) {
	for _, rate := range []string{"-1", "NaN", "1e12"} {
		for _, command := range []string{"kv", "embed-workflows"} {
			got := snipctl(t, "http://127.0.0.1:1", "", "bench", command, "--open-rate", rate)
			if got.Code != cli.ExitUsage || !strings.Contains(got.ErrOut, "--open-rate") {
				t.Errorf("%s at %s: %+v", command, rate, got)
			}
		}
	}
}

func TestQuestionsAreValidated(t *testing.T) {
	for text, want := range map[string]string{
		"":                              "is empty",
		`{"text":"x"}`:                  `question 1 needs a "text", and the "id"`,
		`{"text":"x","id":"a","ids":1}`: `"ids"`,
		`{"text":"x","id":"a"}` + "\n\n" + `{"text":"x","id":"a","vector":[1]}`: "question 2 differs from the first",
	} {
		got := snipctl(t, "http://127.0.0.1:1", text, "bench", "search", "--collection", "c", "--questions", "-")
		if got.Code == cli.ExitOK || !strings.Contains(got.ErrOut, want) {
			t.Errorf("%s: got %+v, want %q", text, got, want)
		}
	}
}

func TestQuiet(t *testing.T) {
	for value, want := range map[string]string{"true": "", "false": "a line\n"} {
		s := &cli.Session{Printer: &display.Printer{Stderr: new(bytes.Buffer)}}
		cmd := new(cobra.Command)
		env := benchFlags(s, cmd, new(bench.Target))
		if err := cmd.Flags().Set("quiet", value); err != nil {
			t.Fatal(err)
		}
		env.Say("a line")
		if got := s.Stderr.(*bytes.Buffer).String(); got != want {
			t.Errorf("--quiet=%s prints %q", value, got)
		}
	}
}
