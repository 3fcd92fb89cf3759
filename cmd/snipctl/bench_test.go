package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
)

// If the load generator couldn't keep up with an open loop, the latencies are marked as lower bounds.
func TestTableOfAnOverloadedOpenLoop(t *testing.T) {
	full := bench.Summary{Count: 28, NotStarted: 572, Latency: bench.Latency{P50: 1400, P99: 2900}}
	calm := bench.Summary{Count: 28, Latency: bench.Latency{P50: 1.4, P99: 2.9}}
	var b bytes.Buffer
	a := &app{stdout: &b, output: "table"}
	r := &bench.WorkflowResult{Create: full, Workflow: full, Embed: calm}
	if err := a.printWorkflows([]*bench.WorkflowResult{r}); err != nil {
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
			if got.code != exitUsage || !strings.Contains(got.errOut, "--open-rate") {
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
		if got.code == exitOK || !strings.Contains(got.errOut, want) {
			t.Errorf("%s: got %+v, want %q", text, got, want)
		}
	}
}
