package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestALostFilterIndexIsReported(t *testing.T) {
	status := &wire.Status{Leader: "n1", Nodes: []wire.NodeStatus{{ID: "n1", Reachable: true}}}
	if slices.ContainsFunc(Nodes(status), func(c Check) bool { return c.Name == "filter index" }) {
		t.Error("a node that has its indexes is reported")
	}
	status.Nodes[0].Storage.WithoutFilterIndex = []string{"notes", "tools"}
	got := find(t, Nodes(status), "filter index", "n1")
	explained := strings.Contains(got.Found, "notes, tools") && strings.Contains(got.Advice, "--memory-limit")
	if got.Verdict != Warn || !explained {
		t.Errorf("%+v", got)
	}
	status.Nodes[0].Storage.WithoutFilterIndex = []string{"a", "b", "c", "d", "e"}
	got = find(t, Nodes(status), "filter index", "n1")
	if !strings.HasSuffix(got.Found, "a, b, c and 2 more") || !strings.Contains(got.Advice, "without_filter_index") {
		t.Errorf("with many collections: %+v", got)
	}
}
