package node_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestALearnerEmbedsForTheLeaderUnlessItIsTakenOut(t *testing.T) {
	t.Parallel()
	model := berttest.Encoder(1).Write(t)
	leader, _ := startWith(t, modelConfig(t, "n1", t.TempDir(), "", "--model", model))
	joining := []string{"--model", model, "--join", leader, "--learner"}
	startWith(t, modelConfig(t, "n2", t.TempDir(), "", joining...))
	out, _ := startWith(t, modelConfig(t, "n3", t.TempDir(), "", append(joining, "--embed-for-leader=false")...))
	round := 0
	proctest.Eventually(t, "the learner embeds", func() error {
		round++
		var texts []string
		for i := range 1000 {
			texts = append(texts, fmt.Sprintf(`"ship %d of fleet %d"`, i, round))
		}
		nodetest.Request(t, "PUT", leader+notes+"/docs/a?wait=embedded", `{"content":[`+strings.Join(texts, ",")+`]}`)
		if e := request[wire.Collection](t, "GET", leader+notes, "").Embedding; e.PerSecondByNode["n2"] == 0 {
			return fmt.Errorf("%+v", e)
		}
		return nil
	})
	wantSameVector(t, leader+notes, fmt.Sprintf("ship 999 of fleet %d", round))
	wantMetric(t, out, `snipdb_embedder_texts_total{embedder="local",result="embedded"} 0`)
}

func TestARememberedFactIsEmbeddedOnce(t *testing.T) {
	t.Parallel()
	m := startRecordingModel(t)
	leader, _ := m.start(t, "n1", t.TempDir(), "--default-embedder", "e")
	follower, _ := m.start(t, "n2", t.TempDir(), "--default-embedder", "e", "--join", leader, "--learner")
	remember := func(base, user, text string) {
		body := fmt.Sprintf(`{"text":%q,"owner":{"type":"user","id":%q}}`, text, user)
		nodetest.Request(t, "POST", base+notes+"/remember?wait=embedded", body)
	}
	remember(leader, "ana", "likes tea")
	remember(follower, "ana", "has a cat")
	m.wantTexts(t, "has a cat", "likes tea")

	// Another owner's search doesn't find the vector, and a purge removes it.
	nodetest.Request(t, "POST", leader+notes+"/search", `{"text":"likes tea","owners":[{"type":"user","id":"ben"}]}`)
	m.wantTexts(t, "likes tea")
	nodetest.Request(t, "POST", leader+"/v1/cluster/purge", "{}")
	proctest.Eventually(t, "the purge ends", func() error {
		if p := request[wire.Purge](t, "GET", leader+"/v1/cluster/purge", ""); p.Status != wire.PurgeOK {
			return fmt.Errorf("%+v", p)
		}
		return nil
	})
	nodetest.Request(t, "PUT", leader+notes+"/docs/a?wait=embedded", `{"content":"has a cat"}`)
	m.wantTexts(t, "has a cat")
}
