package node_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// joinWithAnotherModel starts the shard b, whose embedder is not that of berttest.Encoder(1), and waits for its slots.
func joinWithAnotherModel(t *testing.T, first string) (base string, stop func()) {
	t.Helper()
	base, stop = startWith(t, modelConfig(t, "n2", t.TempDir(), "",
		"--model", berttest.Encoder(2).Write(t), "--shard", "b", "--bootstrap-expect", "1", "--join", first))
	waitForTwoShards(t, first)
	return base, stop
}

func waitForTwoShards(t *testing.T, first string) {
	t.Helper()
	proctest.Eventually(t, "the new shard has its slots", func() error {
		shards := request[wire.Status](t, "GET", first+"/v1/cluster/status", "").Shards
		if len(shards) != 2 || shards[0].Slots != shards[1].Slots || shards[0].Leaving+shards[1].Leaving > 0 {
			return fmt.Errorf("%+v", shards)
		}
		return nil
	})
}

// idsByShard returns the id of a document in the default shard, and of one in the shard that has joined it.
func idsByShard(collection string) (inDefault, inJoined string) {
	for i := 0; inDefault == "" || inJoined == ""; i++ {
		if id := fmt.Sprint(i); command.Slot(collection, id) < 128 {
			inJoined = id
		} else {
			inDefault = id
		}
	}
	return inDefault, inJoined
}

// wantNoVector waits until a leader says why it leaves the one pending text of the notes without a vector.
func wantNoVector(t *testing.T, leader string, words ...string) {
	t.Helper()
	proctest.Eventually(t, "the leader refuses the collection", func() error {
		e := request[wire.Collection](t, "GET", leader+notes, "").Embedding
		if e.Pending == 0 {
			t.Fatal("the collection has vectors of two models")
		}
		if slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(e.Error, word) }) {
			return fmt.Errorf("%+v", e)
		}
		return nil
	})
}

func TestALeaderAddsNoVectorsToThoseOfAnotherModelInAnotherShard(t *testing.T) {
	t.Parallel()
	first, _ := startUpgraded(t, t.TempDir(), berttest.Encoder(1).Write(t))
	second, _ := joinWithAnotherModel(t, first)
	inFirst, inSecond := idsByShard("notes")
	nodetest.Request(t, "PUT", second+notes+"/docs/"+inSecond+"?wait=embedded", `{"content":"crane"}`)
	nodetest.Request(t, "PUT", first+notes+"/docs/"+inFirst, `{"content":"crane"}`)
	wantNoVector(t, first, "shard b", "reembed")
	status := request[json.RawMessage](t, "GET", first+"/v1/cluster/status", "")
	if !bytes.Contains(status, []byte(`"embedder_errors":["its embedder local has the model`)) {
		t.Errorf("the status is %s", status)
	}

	for query, warns := range map[string]bool{
		`"mode":"hybrid"`: true, `"mode":"vector"`: true, `"mode":"text"`: false,
		`"vector":[1` + strings.Repeat(",0", berttest.Hidden-1) + `]`: false,
	} {
		found := request[searchResult](t, "POST", first+notes+"/search?consistency=linearizable",
			`{"text":"crane",`+query+`}`)
		if strings.Contains(found.Warning, "shard b") != warns || strings.Contains(found.Warning, "reembed") != warns {
			t.Errorf("a search with %s has the warning %q", query, found.Warning)
		}
		if warns && (len(found.Hits) != 2 || found.Hits[0].Similarity != 0 || found.Hits[1].Similarity != 0) {
			t.Errorf("a search with %s finds %+v, want both texts by their words", query, found.Hits)
		}
	}

	nodetest.Request(t, "DELETE", first+notes+"/docs/"+inSecond, "")
	proctest.Eventually(t, "the text gets a vector once the other one is gone", func() error {
		if e := request[wire.Collection](t, "GET", first+notes, "").Embedding; e.Pending > 0 {
			return fmt.Errorf("%+v", e)
		}
		return nil
	})
}

func TestALeaderStoresTheFirstVectorsWhileAnotherShardIsDown(t *testing.T) {
	t.Parallel()
	first, _ := startUpgraded(t, t.TempDir(), berttest.Encoder(1).Write(t))
	_, stopSecond := joinWithAnotherModel(t, first)
	nodetest.Request(t, "PUT", first+notes, `{"embedder":"local"}`)
	stopSecond()
	inFirst, _ := idsByShard("notes")
	nodetest.Request(t, "PUT", first+notes+"/docs/"+inFirst, `{"content":"crane"}`)
	proctest.Eventually(t, "the text has a vector", func() error {
		if d := request[wire.Document](t, "GET", first+notes+"/docs/"+inFirst, ""); d.Snippets[0].Model == "" {
			return fmt.Errorf("%+v", d)
		}
		return nil
	})
}

func TestAShardRecordsTheModelOfTheVectorsThatMoveIn(t *testing.T) {
	t.Parallel()
	first, _ := startUpgraded(t, t.TempDir(), berttest.Encoder(1).Write(t))
	_, moving := idsByShard("notes")
	nodetest.Request(t, "PUT", first+notes+"/docs/"+moving+"?wait=embedded", `{"content":"crane"}`)
	second, _ := joinWithAnotherModel(t, first)
	wantWarning(t, second+notes, "reembed")
	nodetest.Request(t, "POST", second+notes+"/docs/"+moving+"/snippets", `{"snippets":[{"content":"ship"}]}`)
	wantNoVector(t, second, "reembed")
}

func TestTheStatusReportsVectorsOfAnotherModel(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	base, stop := startWith(t, modelConfig(t, "n1", dir, "", "--model", berttest.Encoder(1).Write(t)))
	nodetest.Request(t, "PUT", base+notes+"/docs/a?wait=embedded", `{"content":"crane"}`)
	stop()
	base, _ = startWith(t, modelConfig(t, "n1", dir, "", "--model", berttest.Encoder(2).Write(t)))
	wantWarning(t, base+notes, "reembed")
	status := func() wire.NodeStatus { return request[wire.Status](t, "GET", base+"/v1/cluster/status", "").Nodes[0] }
	if n := status(); len(n.EmbedderErrors) != 1 || !slices.Contains(n.Errors, n.EmbedderErrors[0]) ||
		!strings.Contains(n.EmbedderErrors[0], "collection notes") ||
		!strings.Contains(n.EmbedderErrors[0], "reembed") {
		t.Errorf("the errors are %q and %q", n.Errors, n.EmbedderErrors)
	}
	nodetest.Request(t, "POST", base+notes+"/reembed", "{}")
	proctest.Eventually(t, "the error ends", func() error {
		if n := status(); len(n.EmbedderErrors) > 0 {
			return fmt.Errorf("%q", n.EmbedderErrors)
		}
		return nil
	})
}
