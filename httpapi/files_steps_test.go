package httpapi

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// A retry may reach a node of another release than its first attempt did, so the pieces of a file must keep their
// idempotency keys and hashes, whether or not they are written. The keys "k" and "k 1" are those of format level 7.
func TestTheStepsOfAnUploadKeepTheirKeys(t *testing.T) {
	const ann = "&owner_type=user&owner_id=ann"
	for _, tt := range []struct{ name, quota, query, earlier, file, want string }{
		{
			name: "batches", quota: `{}`, query: "name=a.csv", file: records(300),
			want: "k=f17459dc, k 1=74fcbc21",
		},
		{
			name: "unchanged batches", quota: `{}`, query: "name=a.csv", earlier: records(300), file: records(300),
			want: "k=f17459dc, k 1=74fcbc21",
		},
		{
			name: "a continued text", quota: `{"bytes":1000000}`, query: "name=b.md", file: twoParts("a", "b"),
			want: "k=6e732e2a, k 1=a64829ad, k delete0.0=b2d265d2",
		},
		{
			name: "a full quota", quota: `{"documents":2}`, query: "name=f.jsonl&sync=true",
			earlier: ownedRows("-/a -/b"), file: ownedRows("-/c -/a -/d"),
			want: "k=4933e809, k 0.0=1f572022, k 0.1=8f98ad2c, k swap0=3aeede18",
		},
	} {
		n := startNode(t, nil)
		n.want(t, 201, nil, "PUT", "/v1/collections/c", `{"quota":`+tt.quota+`}`)
		if tt.earlier != "" {
			n.upload(t, tt.query+ann, tt.earlier)
		}
		var steps []string
		n.onPropose = func(_ context.Context, c *command.Command) error {
			if step := c.GetIdempotency(); step != nil {
				steps = append(steps, fmt.Sprintf("%s=%.4x", step.GetKey(), step.GetRequestHash()))
			}
			return nil
		}
		n.upload(t, tt.query+ann, tt.file, wire.HeaderIdempotencyKey, "k")
		if got := strings.Join(steps, ", "); got != tt.want {
			t.Errorf("%s: the steps are %q, want %q", tt.name, got, tt.want)
		}
	}
}

// denseModel has two tokens for each letter q, which is far more than the importer estimates.
type denseModel struct{ oneEmbedder }

func (denseModel) TokenLimit(string) (int, func(title, text string) int) {
	return 256, func(_, text string) int { return 2 * strings.Count(text, "q") }
}

func TestATextIsContinuedIfFittingItToTheModelAddsSnippets(t *testing.T) {
	testenv.Long(t)
	dense := "# a\n" + strings.Repeat("qqq ", 50) + "\n" // one snippet for the importer, and two for the model
	sections := func(n int) string {
		var text strings.Builder
		for i := range n {
			fmt.Fprintf(&text, "# a\n%d\n", i)
		}
		return text.String()
	}
	record := func(text string) string { return `{"id":"r","title":"T","text":` + quoted(text) + "}\n" }
	for _, tt := range []struct {
		name, file string
		last       int   // the number in the last section
		want       []int // the snippets of each document
	}{
		{"b.md", dense + sections(10_049), 10_048, []int{10_000, 51}},
		{strings.Repeat("b", 253) + ".md", dense + sections(10_049), 10_048, []int{10_000, 52}}, // ids with a hash
		{"b.jsonl", record(dense + sections(9_999)), 9_998, []int{10_000, 1}},
	} {
		n := startNode(t, func(o *settings) { o.Embedders = denseModel{} })
		got := n.upload(t, "name="+tt.name, tt.file)
		var counts []int
		var texts []string
		for _, id := range got.IDs {
			part := n.contents(t, strings.ReplaceAll(id, "#", "%23"))
			counts = append(counts, len(part))
			texts = append(texts, part...)
		}
		if got.Failed != 0 || !slices.Equal(counts, tt.want) {
			t.Errorf("%.10s: the documents have %v snippets, want %v; %+v", tt.name, counts, tt.want, got.Failures)
			continue
		}
		for i, text := range texts[len(texts)-tt.last-1:] {
			if !strings.HasSuffix(text, fmt.Sprint("\n", i)) {
				t.Fatalf("%.10s: section %d is %q", tt.name, i, text)
			}
		}
	}
}
