package node_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// startUpgraded starts a node with a model.
func startUpgraded(t *testing.T, dir, model string, environ ...string) (base string, stop func()) {
	t.Helper()
	config, _, err := nodetest.LoadConfig(t, "", environ, "--model", model, "--node-id", "n1", "--data-dir", dir,
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small", "--log-level", "error")
	if err != nil {
		t.Fatal(err)
	}
	return startWith(t, config)
}

func encoderWith(file string, content berttest.Object) *berttest.Model {
	model := berttest.Encoder(1)
	model.Files[file] = content
	return model
}

func TestANodeKeepsItsRevisionWhenTheBranchMoves(t *testing.T) {
	t.Parallel()
	dir, cache := t.TempDir(), t.TempDir()
	environ := []string{"HF_HUB_CACHE=" + cache, "HF_HUB_OFFLINE=1"}
	// publish does to the cache what Python does when it loads the newest commit.
	publish := func(digit string, model *berttest.Model) (commit string) {
		commit, root := strings.Repeat(digit, 40), filepath.Join(cache, "models--acme--tiny")
		model.Files[".gitattributes"] = ""
		err := errors.Join(os.CopyFS(filepath.Join(root, "snapshots", commit), os.DirFS(model.Write(t))),
			os.MkdirAll(root+"/refs", 0o755), os.WriteFile(root+"/refs/main", []byte(commit), 0o644))
		if err != nil {
			t.Fatal(err)
		}
		return commit
	}
	publish("b", berttest.Encoder(1))
	base, stop := startUpgraded(t, dir, "acme/tiny", environ...)
	nodetest.Request(t, "PUT", base+notes+"/docs/a?wait=embedded", `{"content":"crane"}`)
	stop()

	// A backup and an earlier release have no record of the commit.
	publish("a", berttest.Encoder(2))
	if err := os.Remove(filepath.Join(dir, "models.json")); err != nil {
		t.Fatal(err)
	}
	base, stop = startUpgraded(t, dir, "acme/tiny", environ...)
	wantSameVector(t, base+notes, "crane")
	stop()

	corrected := publish("c", encoderWith("1_Pooling/config.json", berttest.Object{"pooling_mode": "cls"}))
	base, stop = startUpgraded(t, dir, "acme/tiny", environ...)
	wantSameVector(t, base+notes, "crane")
	stop()

	// Without the record, the fingerprint of the settings tells the two commits with these weights apart.
	if err := os.Remove(filepath.Join(dir, "models.json")); err != nil {
		t.Fatal(err)
	}
	base, stop = startUpgraded(t, dir, "acme/tiny", environ...)
	wantSameVector(t, base+notes, "crane")
	stop()

	// The same weights with another pooling are another model.
	base, stop = startUpgraded(t, dir, "acme/tiny@"+corrected, environ...)
	wantWarning(t, base+notes, "reembed")
	stop()

	// A tag that the operator names counts, although the cache has the weights of the collection.
	tag := filepath.Join(cache, "models--acme--tiny", "refs", "v2")
	if err := os.WriteFile(tag, []byte(publish("d", berttest.Encoder(3))), 0o644); err != nil {
		t.Fatal(err)
	}
	base, _ = startUpgraded(t, dir, "acme/tiny@v2", environ...)
	wantWarning(t, base+notes, "reembed")
}

func TestCollectionsOfEarlierReleasesGoOnAsTheyWereEmbedded(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	base, stop := startUpgraded(t, dir, berttest.Encoder(1).Write(t))
	// The collection gets a vector as an earlier release has recorded it: with the weights alone.
	nodetest.Request(t, "PUT", base+"/v1/collections/source/docs/a?wait=embedded", `{"content":"crane"}`)
	made := request[wire.Document](t, "GET",
		base+"/v1/collections/source/docs/a?with_embeddings=base64", "").Snippets[0]
	model := regexp.MustCompile(`@settings:\w+`).ReplaceAllString(made.Model, "")
	nodetest.Request(t, "PUT", base+notes+"/docs/a", fmt.Sprintf(
		`{"snippets":[{"content":"crane","vector_base64":%q,"model":%q,"embedded_by":"embedder"}]}`,
		made.VectorBase64, model))
	if got := request[wire.Document](t, "GET", base+notes+"/docs/a", "").Snippets[0].Model; got != model {
		t.Fatalf("the vector of %s wasn't taken; there is one of %q", model, got)
	}
	stop()

	goesOn := func(id, setting string) {
		t.Helper()
		nodetest.Request(t, "PUT", base+notes+"/docs/"+id+"?wait=embedded", `{"content":"ship"}`)
		wantSameVector(t, base+notes, "crane")
		found := request[searchResult](t, "POST", base+notes+"/search", `{"text":"crane"}`)
		if !strings.Contains(found.Warning, setting) {
			t.Errorf("the warning %q doesn't name %s", found.Warning, setting)
		}
	}
	truncating := encoderWith("config_sentence_transformers.json", berttest.Object{"truncate_dim": 24}).Write(t)
	base, stop = startUpgraded(t, dir, truncating)
	// Applications repeat their settings whenever they start, and may turn the embedder off for a while.
	withDimension := func(n int) string { return fmt.Sprintf(`{"embedder":"local","dimension":%d}`, n) }
	for _, settings := range []string{
		`{"embedder":"local"}`, withDimension(berttest.Hidden), `{"embedder":""}`, `{"embedder":"local"}`,
	} {
		if status, body := nodetest.Send(t, "PUT", base+notes, settings); status != 200 {
			t.Errorf("%s: %d %s", settings, status, body)
		}
	}
	if status, body := nodetest.Send(t, "PUT", base+notes, withDimension(24)); status != 409 {
		t.Errorf("another dimension: %d %s", status, body)
	}
	goesOn("b", "truncate_dim")
	// The settings in an export have the dimension.
	nodetest.Request(t, "PUT", base+"/v1/collections/copy", withDimension(berttest.Hidden))
	nodetest.Request(t, "PUT", base+"/v1/collections/copy/docs/a?wait=embedded", `{"content":"crane"}`)
	wantSameVector(t, base+"/v1/collections/copy", "crane")
	stop()

	// A setting that can't be applied stops only a node without such collections.
	refused := encoderWith("tokenizer_config.json", berttest.Object{"truncation_side": "left"}).Write(t)
	err := nodetest.Run(t.Context(), modelConfig(t, "n1", t.TempDir(), "", "--model", refused), io.Discard)
	if err == nil || !strings.Contains(err.Error(), "truncation_side") {
		t.Errorf("a new node: %v", err)
	}
	base, stop = startUpgraded(t, dir, refused)
	goesOn("c", "truncation_side")
	stop()

	base, _ = startUpgraded(t, dir, truncating)
	nodetest.Request(t, "PUT", base+"/v1/collections/new/docs/a?wait=embedded", `{"content":"crane"}`)
	nodetest.Request(t, "POST", base+notes+"/reembed", "{}")
	for _, collection := range []string{base + notes, base + "/v1/collections/new"} {
		proctest.Eventually(t, "the collection has truncated vectors", func() error {
			if c := request[wire.Collection](t, "GET", collection, ""); c.Embedding.Pending > 0 || c.Dimension != 24 {
				return fmt.Errorf("%d dimensions, %+v", c.Dimension, c.Embedding)
			}
			return nil
		})
		wantSameVector(t, collection, "crane")
		if found := request[searchResult](t, "POST", collection+"/search", `{"text":"crane"}`); found.Warning != "" {
			t.Errorf("%s: %s", collection, found.Warning)
		}
	}
}

func TestANewShardEmbedsWithTheSettingsOfTheCollection(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, stop := startUpgraded(t, dir, berttest.Encoder(1).Write(t))
	// Each collection has one document. Some of them will move, and leave no vector in the shard that knows the model.
	collection := func(i int) string { return fmt.Sprint(first, "/v1/collections/c", i) }
	const text = `{"content":"a b c d e f g h i j k l"}`
	for i := range 6 {
		nodetest.Request(t, "PUT", collection(i)+"/docs/a?wait=embedded", text)
	}
	stop()

	model := encoderWith("sentence_bert_config.json",
		berttest.Object{"max_seq_length": berttest.MaxTokens, "document_length": 8}).Write(t)
	first, _ = startUpgraded(t, dir, model)
	second, _ := startWith(t, modelConfig(t, "n2", t.TempDir(), "",
		"--model", model, "--shard", "b", "--bootstrap-expect", "1", "--join", first))
	proctest.Eventually(t, "the new shard has its slots", func() error {
		shards := request[wire.Status](t, "GET", first+"/v1/cluster/status", "").Shards
		if len(shards) != 2 || shards[0].Slots != shards[1].Slots || shards[0].Leaving+shards[1].Leaving > 0 {
			return fmt.Errorf("%+v", shards)
		}
		return nil
	})
	// An export of a new collection has vectors with the new settings.
	nodetest.Request(t, "PUT", first+notes+"/docs/a?wait=embedded", text)
	made := request[wire.Document](t, "GET", first+notes+"/docs/a?with_embeddings=base64", "").Snippets[0]
	exported := fmt.Sprintf(`{"snippets":[{"content":%q,"vector_base64":%q,"model":%q,"embedded_by":"embedder"}]}`,
		made.Content, made.VectorBase64, made.Model)
	for i := range 6 {
		vector := func(id string) string {
			url := collection(i) + "/docs/" + id + "?with_embeddings=base64"
			return request[wire.Document](t, "GET", url, "").Snippets[0].VectorBase64
		}
		for id, body := range []string{exported, text, text, text} {
			url := fmt.Sprintf("%s/v1/collections/c%d/docs/%d?wait=embedded", second, i, id)
			nodetest.Request(t, "PUT", url, body)
			if vector(fmt.Sprint(id)) != vector("a") {
				t.Errorf("collection %d: the document %d has another vector for the same text", i, id)
			}
		}
	}
}

func TestAnEmptiedCollectionGetsVectorsFromAnAcceptedEmbedder(t *testing.T) {
	t.Parallel()
	const truncated, whole = 24, berttest.Hidden
	model := encoderWith("config_sentence_transformers.json", berttest.Object{"truncate_dim": truncated})
	base, _ := startUpgraded(t, t.TempDir(), model.Write(t))
	const local = `{"embedder":"local"}`
	only := func(n int) string { return fmt.Sprintf(`{"dimension":%d}`, n) }
	both := func(n int) string { return fmt.Sprintf(`{"embedder":"local","dimension":%d}`, n) }
	off := func(n int) string { return fmt.Sprintf(`{"embedder":"","dimension":%d}`, n) }
	const text = `{"content":"crane"}`
	ofAnotherModel := `{"snippets":[{"content":"crane","model":"other","embedded_by":"embedder","vector":[1` +
		strings.Repeat(",0", whole-1) + `]}]}`
	for i, test := range []struct {
		name              string
		created, document string
		accepted, refused []string
		want              int
	}{
		{"the former settings", both(whole), text, []string{only(7), local}, []string{both(truncated)}, whole},
		{"the present settings", local, text, []string{only(7), local}, []string{both(whole)}, truncated},
		{"back to the former dimension", both(whole), text, []string{off(truncated), both(whole)}, nil, whole},
		{"back without a dimension", both(whole), text, []string{off(truncated), local}, nil, whole},
		{"another model", off(whole), ofAnotherModel, []string{local}, []string{both(whole)}, truncated},
	} {
		t.Run(test.name, func(t *testing.T) {
			collection := fmt.Sprint(base, "/v1/collections/c", i)
			fill := func(document string) wire.Collection {
				t.Helper()
				nodetest.Request(t, "PUT", collection+"/docs/a", document)
				var c wire.Collection
				proctest.Eventually(t, "the text has a vector", func() error {
					if c = request[wire.Collection](t, "GET", collection, ""); c.Embedded == 0 {
						return fmt.Errorf("%d dimensions, %+v", c.Dimension, c.Embedding)
					}
					return nil
				})
				return c
			}
			nodetest.Request(t, "PUT", collection, test.created)
			fill(test.document)
			nodetest.Request(t, "DELETE", collection+"/docs/a", "")
			for _, settings := range test.refused {
				if status, body := nodetest.Send(t, "PUT", collection, settings); status != 409 {
					t.Fatalf("%s: %d %s", settings, status, body)
				}
			}
			for _, settings := range test.accepted {
				nodetest.Request(t, "PUT", collection, settings)
			}
			if got := fill(text).Dimension; got != test.want {
				t.Errorf("the dimension is %d, want %d", got, test.want)
			}
		})
	}
}

// A program may create a collection, which gets the default embedder, and only then say that it has its own vectors.
func TestACollectionWithAnEmbedderTakesTheDimensionOfAClientsVectors(t *testing.T) {
	t.Parallel()
	base, _ := startUpgraded(t, t.TempDir(), berttest.Encoder(1).Write(t))
	nodetest.Request(t, "PUT", base+notes, `{}`)
	for range 2 { // the second time, the settings are unchanged and vectors are stored
		nodetest.Request(t, "PUT", base+notes, `{"dimension":3}`)
		nodetest.Request(t, "PUT", base+notes+"/docs/a", `{"snippets":[{"content":"crane","vector":[1,0,0]}]}`)
	}
	nodetest.Request(t, "PUT", base+notes+"/docs/b", `{"content":"ship"}`)
	wantNoVector(t, base, "dimensions")
}
