package node_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAChangedPoolingIsNoticedWithoutRecordedSettings(t *testing.T) {
	t.Parallel()
	dir, mean := t.TempDir(), berttest.Encoder(1).Write(t)
	base, stop := startUpgraded(t, dir, mean)
	// The collection gets a vector as an earlier release has recorded it: with the weights alone.
	const source = "/v1/collections/source/docs/a"
	nodetest.Request(t, "PUT", base+source+"?wait=embedded", `{"content":"crane"}`)
	made := request[wire.Document](t, "GET", base+source+"?with_embeddings=base64", "").Snippets[0]
	nodetest.Request(t, "PUT", base+notes+"/docs/a", fmt.Sprintf(
		`{"snippets":[{"content":"crane","vector_base64":%q,"model":%q,"embedded_by":"embedder"}]}`,
		made.VectorBase64, regexp.MustCompile(`@settings:\w+`).ReplaceAllString(made.Model, "")))
	nodetest.Request(t, "DELETE", base+"/v1/collections/source", "")
	stop()

	cls := encoderWith("1_Pooling/config.json", berttest.Object{"pooling_mode_cls_token": true,
		"pooling_mode_mean_tokens": false}).Write(t)
	base, stop = startUpgraded(t, dir, cls)
	wantWarning(t, base+notes, "pooling")
	n := request[wire.Status](t, "GET", base+"/v1/cluster/status", "").Nodes[0]
	if !strings.Contains(strings.Join(n.EmbedderErrors, ""), "pooling") {
		t.Errorf("the status has the errors %q", n.EmbedderErrors)
	}
	// An imported vector with the changed pooling must not join the others.
	nodetest.Request(t, "PUT", base+source+"?wait=embedded", `{"content":"ship"}`)
	made = request[wire.Document](t, "GET", base+source+"?with_embeddings=base64", "").Snippets[0]
	nodetest.Request(t, "PUT", base+notes+"/docs/imported", fmt.Sprintf(
		`{"snippets":[{"content":"ship","vector_base64":%q,"model":%q,"embedded_by":"embedder"}]}`,
		made.VectorBase64, made.Model))
	imported := request[wire.Document](t, "GET", base+notes+"/docs/imported?with_embeddings=base64", "")
	if imported.Snippets[0].VectorBase64 != "" {
		t.Error("the collection has taken a vector with another pooling")
	}
	nodetest.Request(t, "DELETE", base+notes+"/docs/imported", "")
	nodetest.Request(t, "DELETE", base+"/v1/collections/source", "")
	stop()

	base, stop = startUpgraded(t, dir, mean)
	wantSameVector(t, base+notes, "crane")
	stop()

	base, _ = startUpgraded(t, dir, cls)
	reembed(t, base+notes)
	wantSameVector(t, base+notes, "crane")
}

func TestClientsVectorsAreNotComparedWithTheModel(t *testing.T) {
	t.Parallel()
	dir, model := t.TempDir(), berttest.Encoder(1).Write(t)
	base, stop := startUpgraded(t, dir, model)
	// put stores the text "crane" with the vector of some text, and names the model as an earlier release does.
	put := func(id, vectorOf, by string) {
		const source = "/v1/collections/source/docs/a"
		nodetest.Request(t, "PUT", base+source+"?wait=embedded", fmt.Sprintf(`{"content":%q}`, vectorOf))
		made := request[wire.Document](t, "GET", base+source+"?with_embeddings=base64", "").Snippets[0]
		nodetest.Request(t, "PUT", base+notes+"/docs/"+id, fmt.Sprintf(
			`{"snippets":[{"content":"crane","vector_base64":%q,"model":%q,"embedded_by":%q}]}`,
			made.VectorBase64, regexp.MustCompile(`@settings:\w+`).ReplaceAllString(made.Model, ""), by))
	}
	put("a", "crane", wire.EmbeddedByEmbedder)
	for id := range 4 { // these ids come first, so they are the whole sample
		put(fmt.Sprint(id), "ship", wire.EmbeddedByClient)
	}
	stop()

	base, _ = startUpgraded(t, dir, model)
	wantSameVector(t, base+notes, "crane")
}
