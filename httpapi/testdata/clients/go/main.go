// What an application does with the client that oapi-codegen makes of
// openapi.json. TestGeneratedGoClient compiles and runs it.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"

	"clients/api"
)

const collection = "go"

// Programs name the types of request bodies, so a route must keep the name of its schema.
var (
	_ api.ListDocumentsByPostJSONRequestBody  = api.SelectionInput{}
	_ api.CountDocumentsByPostJSONRequestBody = api.FilterInput{}
)

func main() {
	client, err := api.NewClientWithResponses(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	if err := use(context.Background(), client); err != nil {
		log.Fatal(err)
	}
}

func use(ctx context.Context, client *api.ClientWithResponses) error {
	body := api.DocumentInput{
		Title:    new("Raft"),
		Metadata: &map[string]any{"lang": "en", "year": 2014},
		Snippets: &[]api.SnippetInput{{Content: "A log is replicated.", Vector: &[]float32{0.6, 0.8}, Model: new("m1")}},
	}
	put, err := client.PutDocumentWithResponse(ctx, collection, "d1", &api.PutDocumentParams{IfNoneMatch: new("*")}, body)
	if err != nil {
		return err
	}
	if put.JSON201 == nil {
		return fmt.Errorf("put: %s", put.Body)
	}
	revision := put.JSON201.Revision

	got, err := client.GetDocumentWithResponse(ctx, collection, "d1", &api.GetDocumentParams{
		Consistency:    new(api.Linearizable),
		WithEmbeddings: new(api.Base64),
	})
	if err != nil {
		return err
	}
	if doc := got.JSON200; doc == nil || doc.Metadata["year"] != 2014.0 || len(*(*doc.Snippets)[0].VectorBase64) != 8 {
		return fmt.Errorf("get: %s", got.Body)
	}

	for lang, found := range map[string]int{"en": 1, "de": 0} {
		list, err := client.ListDocumentsWithResponse(ctx, collection, &api.ListDocumentsParams{
			Limit:    new(10),
			Order:    new(api.MinusCreatedAt),
			Metadata: &api.MetadataQuery{"lang": lang},
		})
		if err != nil {
			return err
		}
		if list.JSON200 == nil || len(list.JSON200.Items) != found {
			return fmt.Errorf("documents with lang=%s: %s", lang, list.Body)
		}
	}

	embedded, err := client.PutEmbeddingsWithResponse(ctx, collection, "d1", nil, api.EmbeddingsInput{
		Model:      "m2",
		Embeddings: []api.EmbeddingInput{{Index: 0, VectorBase64: (*got.JSON200.Snippets)[0].VectorBase64}},
	})
	if err != nil {
		return err
	}
	if embedded.JSON200 == nil || embedded.JSON200.Updated != 1 {
		return fmt.Errorf("embeddings: %s", embedded.Body)
	}

	stale := fmt.Sprintf("%q", fmt.Sprint(revision))
	deleted, err := client.DeleteDocumentWithResponse(ctx, collection, "d1", &api.DeleteDocumentParams{IfMatch: &stale})
	if err != nil {
		return err
	}
	if problem := deleted.ApplicationproblemJSON4XX; problem == nil || problem.Code != "revision_mismatch" {
		return fmt.Errorf("delete with a stale revision: %s", deleted.Body)
	}

	lines := strings.NewReader(`{"id":"i1","content":"x"}` + "\n")
	imported, err := client.ImportDocumentsWithBodyWithResponse(ctx, collection, nil, "application/x-ndjson", lines)
	if err != nil {
		return err
	}
	var result api.ImportResult
	if err := json.NewDecoder(strings.NewReader(string(imported.Body))).Decode(&result); err != nil || *result.Status != 201 {
		return fmt.Errorf("import: %s", imported.Body)
	}
	return nil
}
