package node_test

import (
	"fmt"
	"net/http/httptest"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// embedderLine starts a model server, and returns its line in the setting embedders.
func embedderLine(t *testing.T, name, model string, m *axisModel) string {
	server := httptest.NewServer(m)
	t.Cleanup(server.Close)
	return fmt.Sprintf("  %s: {url: %q, model: %s, dimensions: %d}\n",
		name, server.URL+"/v1/embeddings", model, 2+m.extraDimensions.Load())
}

// The first shard still has the old settings, as during a rolling restart. The second shard has no vectors at first,
// and so no record of the model.
func TestTheOldModelServesUnderAnotherName(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		nextModel       string
		extraDimensions int32
	}{
		"same dimension":    {"next", 0},
		"another dimension": {"next", 1},
		"a similar name":    {"tuned/old", 0},
		"the same name":     {"old", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			next := &axisModel{}
			next.axis.Store(1)
			next.extraDimensions.Store(test.extraDimensions)
			const head = "default-embedder: local\nembedders:\n"
			before := head + embedderLine(t, "local", "old", &axisModel{})
			after := head + embedderLine(t, "previous", "old", &axisModel{}) +
				embedderLine(t, "local", test.nextModel, next)
			first, _ := startWith(t, modelConfig(t, "n1", t.TempDir(), before))
			second, _ := startWith(t, modelConfig(t, "n2", t.TempDir(), after,
				"--shard", "b", "--bootstrap-expect", "1", "--join", first))
			waitForTwoShards(t, first)
			inFirst, inSecond := idsByShard("notes")
			nodetest.Request(t, "PUT", first+notes, `{"embedder":"local"}`)
			nodetest.Request(t, "POST", second+notes+"/search"+settled, `{"text":"before any vector"}`)
			putNote(t, first, inFirst, "crane")
			wantMatch(t, second, inFirst)

			// A program puts the same settings again. That invalidates what the second shard has learned about the
			// model, so its leader asks the other shard again.
			nodetest.Request(t, "PUT", second+notes, `{"embedder":"local"}`)
			putNote(t, first, inSecond, "ship")
			wantMatch(t, first, inSecond)
			wantMatch(t, second, inSecond)
			c := request[wire.Collection](t, "GET", second+notes+settled, "")
			if c.Embedder != "local" || c.Embedding.ServedBy != "previous" || c.Embedding.Error != "" {
				t.Errorf("the collection is %+v, with %+v", c, c.Embedding)
			}
		})
	}
}

// restartWithModelOfTheSameName fills a node, and then changes its model as the manual says. Only their vectors tell
// the two models apart.
func restartWithModelOfTheSameName(t *testing.T, fill func(base string)) (base string) {
	t.Helper()
	next := &axisModel{}
	next.axis.Store(1)
	const head = "default-embedder: local\nembedders:\n"
	dir := t.TempDir()
	base, stop := startWith(t, modelConfig(t, "n1", dir, head+embedderLine(t, "local", "m", &axisModel{})))
	fill(base)
	stop()
	both := head + embedderLine(t, "previous", "m", &axisModel{}) + embedderLine(t, "local", "m", next)
	base, _ = startWith(t, modelConfig(t, "n1", dir, both))
	return base
}

func TestAnOwnersSearchFindsTheOldModel(t *testing.T) {
	t.Parallel()
	var bearer string
	base := restartWithModelOfTheSameName(t, func(base string) {
		putNote(t, base, "of-nobody", "crane")
		bearer = "Bearer " + nodetest.NewToken(t, base, nodetest.NewToken(t, base, "", "admin", ""), "write", "a1")
		nodetest.Request(t, "PUT", base+notes+"/docs/own?wait=embedded", `{"content":"ship"}`, "Authorization", bearer)
	})
	found := nodetest.Decode[searchResult](t, nodetest.Request(t, "POST", base+notes+"/search"+settled,
		`{"text":"unrelated","mode":"vector"}`, "Authorization", bearer))
	if len(found.Hits) != 1 || found.Hits[0].Similarity < 0.99 || found.Warning != "" {
		t.Errorf("the search gets %+v", found)
	}
}

func TestAModelIsReplacedByOneOfTheSameName(t *testing.T) {
	t.Parallel()
	base := restartWithModelOfTheSameName(t, func(base string) { putNote(t, base, "a", "crane") })
	servedBy := func() string {
		return request[wire.Collection](t, "GET", base+notes+settled, "").Embedding.ServedBy
	}
	if got := servedBy(); got != "previous" {
		t.Errorf("before any search, the collection is served by %q", got)
	}
	putNote(t, base, "b", "ship")
	wantMatch(t, base, "a")
	wantMatch(t, base, "b")
	for _, o := range request[wire.Report](t, "GET", base+"/v1/cluster/report", "").Observations {
		if o.Name == "stored vectors" && o.Error != "" {
			t.Errorf("the report blames the new model: %s", o.Error)
		}
	}

	nodetest.Request(t, "POST", base+notes+"/reembed", `{}`)
	proctest.Eventually(t, "the collection has switched", func() error {
		if change := request[wire.Collection](t, "GET", base+notes, "").Embedding.Change; change != nil {
			return fmt.Errorf("%+v", change)
		}
		return nil
	})
	wantMatch(t, base, "a")
	if got := servedBy(); got != "" {
		t.Errorf("after the switch, the collection is served by %q", got)
	}
}

// A collection that has never had a text has no vectors to drop, but still has the old model's dimension.
func TestReembedGivesAnEmptyCollectionTheNewDimension(t *testing.T) {
	t.Parallel()
	next := &axisModel{}
	next.extraDimensions.Store(1)
	base, _ := startWith(t, modelConfig(t, "n1", t.TempDir(), "embedders:\n"+embedderLine(t, "local", "next", next)))
	nodetest.Request(t, "PUT", base+notes, `{"embedder":"local"}`)
	nodetest.Request(t, "PUT", base+notes, `{"dimension":2}`)
	nodetest.Request(t, "POST", base+notes+"/reembed", `{}`)
	if c := request[wire.Collection](t, "GET", base+notes+settled, ""); c.Dimension != 3 {
		t.Fatalf("the collection is %+v", c)
	}
	putNote(t, base, "a", "crane")
	wantMatch(t, base, "a")
}
