package foldertest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// URL returns the address of the collection.
func (f *Folder) URL() string { return f.Base + "/v1/collections/" + f.Collection }

// Texts returns the documents as "id=text", sorted by id. A suffix that makes an id unique is shortened to "~".
func (f *Folder) Texts() string {
	_, body := nodetest.Send(f.T, "GET", f.URL()+"/docs?with_snippets=true", "")
	var all []string
	for _, doc := range nodetest.Decode[wire.DocumentList](f.T, body).Items {
		all = append(all, strings.SplitAfter(doc.ID, "~")[0]+"="+doc.Snippets[0].Content)
	}
	return strings.Join(all, " ")
}

// Want fails the test unless Texts returns texts.
func (f *Folder) Want(texts string) {
	f.T.Helper()
	if got := f.Texts(); got != texts {
		f.T.Fatalf("the collection has\n%s, want\n%s", got, texts)
	}
}

// WaitFor waits until Want would succeed.
func (f *Folder) WaitFor(texts string) {
	f.T.Helper()
	proctest.Eventually(f.T, "the collection follows the folder", func() error {
		if got := f.Texts(); got != texts {
			return fmt.Errorf("it has %s, want %s", got, texts)
		}
		return nil
	})
}

// Documents returns all documents, with their snippets.
func (f *Folder) Documents() (all []wire.Document) {
	for cursor, more := "", true; more; more = cursor != "" {
		query := "/docs?with_snippets=true&limit=1000"
		if cursor != "" {
			query += "&cursor=" + url.QueryEscape(cursor)
		}
		page := nodetest.Decode[wire.DocumentList](f.T, nodetest.Request(f.T, "GET", f.URL()+query, ""))
		all, cursor = append(all, page.Items...), page.NextCursor
	}
	return all
}

// TextOfDocuments returns the texts of the documents' snippets, each followed by a newline.
func TextOfDocuments(docs ...wire.Document) string {
	var text strings.Builder
	for _, doc := range docs {
		for _, s := range doc.Snippets {
			text.WriteString(s.Content + "\n")
		}
	}
	return text.String()
}

// Has checks that text occurs exactly want times in the collection's snippets.
func (f *Folder) Has(text string, want int) {
	f.T.Helper()
	if got := strings.Count(TextOfDocuments(f.Documents()...), text); got != want {
		f.T.Fatalf("the collection has %q %d times, want %d", text, got, want)
	}
}

// Quota sets the collection's quota, given as the members of a JSON object.
func (f *Folder) Quota(format string, args ...any) {
	nodetest.Request(f.T, "PUT", f.URL(), `{"quota":{`+fmt.Sprintf(format, args...)+`}}`)
}

// Usage returns the usage of the first owner.
func (f *Folder) Usage() wire.Usage {
	return nodetest.Decode[wire.UsageList](f.T, nodetest.Request(f.T, "GET", f.URL()+"/usage", "")).Items[0]
}

// Patch merges JSON into a document's metadata.
func (f *Folder) Patch(id, metadata string) {
	nodetest.Request(f.T, "PATCH", f.URL()+"/docs/"+url.PathEscape(id), `{"metadata":`+metadata+`}`)
}

// WantField checks the values of a metadata field, given as "id=value", sorted by id.
func (f *Folder) WantField(name, want string) {
	f.T.Helper()
	var got []string
	for _, doc := range f.Documents() {
		if value := nodetest.Decode[map[string]json.RawMessage](f.T, doc.Metadata)[name]; value != nil {
			got = append(got, doc.ID+"="+string(value))
		}
	}
	if strings.Join(got, " ") != want {
		f.T.Fatalf("%s is %v, want %s", name, got, want)
	}
}

// AsReleased makes the documents look as if an earlier release had imported them. It removes the metadata fields
// _import.inode and _import.fields, which that release didn't write.
func (f *Folder) AsReleased() {
	nodetest.Request(f.T, "PATCH", f.URL()+"/docs?filter="+url.QueryEscape(`{"_import.source":{"$exists":true}}`),
		`{"metadata":{"_import":{"inode":null,"fields":null}}}`)
}

// RefusingBatch returns a copy of f that reaches the node through a proxy. The proxy refuses the nth batch request and
// all later ones.
func (f *Folder) RefusingBatch(n int32) *Folder {
	node, _ := url.Parse(f.Base) // the URL is valid, because the test has already used it
	var batches atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/batch") && batches.Add(1) >= n {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		_ = http.NewResponseController(w).EnableFullDuplex() // an import responds while it reads
		httputil.NewSingleHostReverseProxy(node).ServeHTTP(w, r)
	}))
	f.T.Cleanup(proxy.Close)
	proxied := *f
	proxied.Base = proxy.URL
	return &proxied
}

// Revisions returns the revision of each document, by id.
func (f *Folder) Revisions() map[string]string {
	revisions := map[string]string{}
	for _, doc := range f.Documents() {
		revisions[doc.ID] = fmt.Sprint(doc.Revision)
	}
	return revisions
}
