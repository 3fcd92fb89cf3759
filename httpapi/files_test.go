package httpapi

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

const filesPath = "/v1/collections/c/files"

// records returns a CSV file with n rows, whose ids are r0, r1 and so on.
func records(n int) string {
	var text strings.Builder
	text.WriteString("id,text\n")
	for i := range n {
		fmt.Fprintf(&text, "r%d,The text of row %d\n", i, i)
	}
	return text.String()
}

// longText returns numbered paragraphs of about 100 bytes each.
func longText(paragraphs int) string {
	var text strings.Builder
	for i := range paragraphs {
		fmt.Fprintf(&text,
			"Paragraph %d begins here, and it goes on with a few more words that fill the line up.\n\n", i)
	}
	return text.String()
}

// contents returns the texts of a document's snippets.
func (n *node) contents(t *testing.T, id string) (texts []string) {
	t.Helper()
	var doc wire.Document
	n.want(t, 200, &doc, "GET", "/v1/collections/c/docs/"+id, "")
	for _, s := range doc.Snippets {
		texts = append(texts, s.Content)
	}
	return texts
}

func (n *node) documentCount(t *testing.T) int {
	t.Helper()
	var count wire.CountResult
	n.want(t, 200, &count, "GET", "/v1/collections/c/count", "")
	return count.Documents
}

func TestUpload(t *testing.T) {
	_, n := startPair(t, nil)
	var got wire.FileResult
	n.want(t, 200, &got, "POST", filesPath+"?name=docs/raft.md&owner_type=team&owner_id=db",
		"# Raft\n\nA quorum decides.\n\n## Logs\n\nLeaders append.",
		"Content-Type", "application/x-www-form-urlencoded")
	var doc wire.Document
	n.want(t, 200, &doc, "GET", "/v1/collections/c/docs/docs%2Fraft.md", "")
	if got.Documents != 1 || got.Snippets != 2 || !slices.Equal(got.IDs, []string{"docs/raft.md"}) ||
		doc.Title != "Raft" || doc.Owner == nil || doc.Owner.ID != "db" || len(doc.Snippets) != 2 {
		t.Errorf("got %+v and %+v", got, doc)
	}
	n.want(t, 200, &got, "POST", filesPath+"?name=a.csv&id_prefix=x-&id_field=no&title_field=who&text_fields=said",
		"no;who;said\n7;René;Café\n")
	n.want(t, 200, &doc, "GET", "/v1/collections/c/docs/x-7", "")
	if doc.Title != "René" || doc.Snippets[0].Content != "Café" {
		t.Errorf("got %+v and %+v", got, doc)
	}
}

func TestUploadOfAmbiguousValues(t *testing.T) {
	n := startNode(t, nil)
	const table = "id,text,d,n\na,x,01/02/2024,\"1,234\"\n"
	n.want(t, 422, nil, "POST", filesPath+"?name=a.csv", table)
	n.want(t, 400, nil, "POST", filesPath+"?name=a.csv&dates=point", table)
	n.want(t, 200, nil, "POST", filesPath+"?name=a.csv&dates=day-first&decimals=comma", table)
	var doc wire.Document
	n.want(t, 200, &doc, "GET", "/v1/collections/c/docs/a", "")
	if withoutOrigin(doc.Metadata) != `{"d":"2024-02-01","n":1.234}` {
		t.Errorf("got %s", doc.Metadata)
	}
}

func TestUploadOfOneIDForTwoOwners(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c", `{"ids":"per_owner"}`)
	var got wire.FileResult
	n.want(t, 200, &got, "POST", filesPath+"?name=a.ndjson"+asGuest+byField, ownedRows("-/p ann/p"))
	if !slices.Equal(got.IDs, []string{"p", "p"}) || got.Failed != 0 {
		t.Errorf("got %+v", got)
	}
}

func TestAnUploadThatCreatesItsCollectionScalesNoVector(t *testing.T) {
	n := startNode(t, nil)
	const rows = `{"id":"a","text":"one","vector":[0.6,0.8]}` + "\n" + `{"id":"b","text":"two","vector":[3,4]}`
	refusal := n.want(t, 422, nil, "POST", filesPath+"?name=a.jsonl", rows).problem(t)
	if !strings.Contains(refusal.Detail, "has the length 5") || !strings.Contains(refusal.Detail, "create the coll") {
		t.Errorf("got %+v", refusal)
	}
	n.want(t, 201, nil, "PUT", "/v1/collections/c", `{"metric":"cosine"}`)
	if got := n.upload(t, "name=a.jsonl", rows); got.Documents != 2 {
		t.Errorf("with a metric: %+v", got)
	}
}

// A refused document is reported, and the others of its batch are stored.
func TestUploadWithRefusedDocuments(t *testing.T) {
	n := startSecured(t)
	a1 := n.as(n.token(t, `{"role":"write","owner":{"type":"agent","id":"a1"}}`))
	var got wire.FileResult
	n.want(t, 200, &got, "POST", "/v1/collections/notes/files?name=a.ndjson", strings.Join([]string{
		`{"id":"one","content":"x"}`, `{"id":"theirs","content":"x"}`, `{"id":`,
		`{"id":"gift","owner":{"type":"agent","id":"bob"},"content":"x"}`, `{"id":"two","content":"x"}`,
	}, "\n"), a1...)
	var failures []string
	for _, f := range got.Failures {
		failures = append(failures, fmt.Sprint(f.Number, " ", f.Code))
	}
	if !slices.Equal(got.IDs, []string{"one", "two"}) || got.Failed != 3 ||
		!slices.Equal(failures, []string{"3 invalid_file", "0 owner_conflict", "0 forbidden"}) {
		t.Errorf("got %+v", got)
	}
	var doc wire.Document
	if n.want(t, 200, &doc, "GET", "/v1/collections/notes/docs/two", "", a1...); doc.Owner.ID != "a1" {
		t.Errorf("the owner is %v", doc.Owner)
	}
	n.want(t, 403, nil, "POST", "/v1/collections/notes/files?name=a.txt&owner_type=agent&owner_id=bob", "x", a1...)
}

// Wherever an upload is interrupted, its retry applies each step once: it doesn't undo what was changed in between.
func TestRetriedUploadIsAppliedOnce(t *testing.T) {
	testenv.Long(t)
	long, _ := json.Marshal(map[string]string{"id": "long", "text": longText(9000)})
	file := `{"id":"first","text":"x"}` + "\n" + `{"id":"second","text":"x"}` + "\n" + string(long) + "\n" +
		`{"id":"last","text":"x"}`
	whole := startNode(t, nil)
	before := whole.index
	want := whole.want(t, 200, nil, "POST", filesPath+"?name=a.ndjson", file)
	steps := int(whole.index - before)
	if steps != 3 {
		t.Fatalf("the upload has %d steps", steps)
	}
	for lost := 1; lost <= steps; lost++ {
		n, proposed := startNode(t, nil), 0
		n.onPropose = func(_ context.Context, c *command.Command) error {
			if proposed++; proposed != lost {
				return nil
			}
			_, err := n.apply(c)
			return &contract.OutcomeUnknownError{Cause: err}
		}
		upload := func(status int) answer {
			return n.want(t, status, nil, "POST", filesPath+"?name=a.ndjson", file, wire.HeaderIdempotencyKey, "k")
		}
		if p := upload(504).problem(t); p.Outcome != contract.OutcomeUnknown {
			t.Errorf("step %d: %+v", lost, p)
		}
		n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/first", "")
		if got := upload(200); !bytes.Equal(got.body, want.body) {
			t.Errorf("step %d: %s, want %s", lost, got.body, want.body)
		}
		if n.documentCount(t) != 3 || !slices.Equal(n.contents(t, "long"), whole.contents(t, "long")) {
			t.Errorf("step %d: the documents differ", lost)
		}
		state := n.dump()
		if got := upload(200); got.header.Get(wire.HeaderReplayed) != "true" || !bytes.Equal(state, n.dump()) {
			t.Errorf("step %d: a third request was no replay", lost)
		}
		other := n.want(t, 422, nil, "POST", filesPath+"?name=a.txt", "other", wire.HeaderIdempotencyKey, "k")
		if other.problem(t).Code != wire.CodeKeyReused {
			t.Errorf("another file with the key: %s", other.body)
		}
	}
}

// After its first step, an upload must not say not_applied. It waits out overload.
func TestUploadThatFailsHalfway(t *testing.T) {
	n, proposed := startNode(t, nil), 0
	n.onPropose = func(context.Context, *command.Command) error {
		switch proposed++; proposed {
		case 2:
			return &contract.OverloadError{Reason: contract.QueueFull}
		case 4:
			return contract.ErrNoLeader
		}
		return nil
	}
	p := n.want(t, 504, nil, "POST", filesPath+"?name=a.csv", records(750)).problem(t)
	if p.Outcome != contract.OutcomeUnknown || !strings.Contains(p.Detail, "500 of 750") || n.documentCount(t) != 500 {
		t.Errorf("got %+v", p)
	}
}

func TestRefusedUploadsStoreNothing(t *testing.T) {
	n := startNode(t, func(o *settings) { o.BodyMemory = 4 << 20 }) // a file may have 1 MiB
	var bomb bytes.Buffer
	packer := gzip.NewWriter(&bomb)
	_, _ = packer.Write([]byte(records(20_000)))
	_ = packer.Close()
	var cut bytes.Buffer
	packer.Reset(&cut)
	_, _ = packer.Write([]byte(records(2000)))
	_ = packer.Close()
	before := n.dump()
	for _, r := range []wrongRequest{
		{path: "", body: "x", status: 400, code: wire.CodeInvalidParameter, field: "name"},
		{path: "?name=%ff.txt", body: "x", status: 400, code: wire.CodeInvalidParameter, field: "name"},
		{path: "?name=a.txt", status: 422, code: wire.CodeInvalidFile},
		{path: "?name=a.txt", body: " \n", status: 422, code: wire.CodeInvalidFile},
		{path: "?name=a.png", body: "\x89PNG\r\n\x1a\n\x00\x00\x00\rIHDR", status: 422, code: wire.CodeInvalidFile},
		{path: "?name=a.pdf", body: "%PDF-1.4", status: 422, code: wire.CodeInvalidFile},
		{path: "?name=a.csv.gz", body: cut.String()[:cut.Len()-20], status: 422, code: wire.CodeInvalidFile},
		{path: "?name=a.csv.gz", body: bomb.String(), status: 422, code: wire.CodeLimitExceeded},
		{path: "?name=a.txt", body: strings.Repeat("x", 1<<20+1), status: 413, code: wire.CodeBodyTooLarge},
		{path: "?name=a.txt", body: "x", headers: []string{"Content-Type", "multipart/form-data; boundary=b"},
			status: 415, code: wire.CodeUnsupportedType, field: "Content-Type"},
	} {
		r.method, r.path = "POST", filesPath+r.path
		r.check(t, n)
	}
	tooLarge := n.want(t, 413, nil, "POST", filesPath+"?name=a.txt", strings.Repeat("x", 1<<20+1)).problem(t)
	if !strings.Contains(tooLarge.Detail, "raise --memory-limit") {
		t.Errorf("the refusal doesn't name the limit to raise: %s", tooLarge.Detail)
	}
	if !bytes.Equal(before, n.dump()) {
		t.Error("something was stored")
	}
	// A response may arrive before its handler has returned.
	waitFor(t, "the memory of the uploads", func() bool {
		_, err := n.server.memory.ReserveFile(t.Context(), n.server.opts.BodyMemory/2)
		return err == nil
	})
	// Now the memory for uploads is used up, and other writes still get theirs.
	n.want(t, 503, nil, "POST", filesPath+"?name=a.txt", "x")
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/d", `{"content":"x"}`)
}
