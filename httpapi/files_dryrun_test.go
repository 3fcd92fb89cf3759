package httpapi

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestADryRunNamesWhatItWouldChange(t *testing.T) {
	const target = "/v1/collections/c/files?name=t.csv&sync=true"
	n := startNode(t, nil)
	n.want(t, 200, nil, "POST", target+"&dry_run=true", "id,text\n1,one\n")
	n.want(t, 404, nil, "GET", "/v1/collections/c", "")
	n.want(t, 200, nil, "POST", target, "id,text\n1,one\n2,two\n3,three\n")
	before := n.want(t, 200, nil, "GET", "/v1/collections/c/docs", "").body
	var got wire.FileResult
	n.want(t, 200, &got, "POST", target+"&dry_run=true&wait=embedded", "id,text\n1,one\n2,zwei\n4,four\n")
	if strings.Join(got.WouldReplace, ",") != "2" || strings.Join(got.WouldDelete, ",") != "3" {
		t.Errorf("the result is %+v", got)
	}
	if after := n.want(t, 200, nil, "GET", "/v1/collections/c/docs", "").body; string(after) != string(before) {
		t.Errorf("the collection had %s, and has %s", before, after)
	}
}

func TestADryRunNamesTheEditsThatItWouldLose(t *testing.T) {
	const docs = "/v1/collections/c/docs/"
	const target = "/v1/collections/c/files?name=t.jsonl&source=s&in_folder=true&sync=true"
	n := startNode(t, nil)
	table := func(text string, ids ...string) (lines string) {
		more := map[string]string{
			"dated":   `,"created_at":"2020-03-03T12:00:00Z","expires_at":"2999-01-01T00:00:00Z"`,
			"owned":   `,"owner":{"type":"user","id":"ana"}`,
			"tagged":  `,"metadata":{"tags":["a"]}`,
			"fielded": `,"metadata":{"b":1.50,"a":"<é>"}`,
		}
		for _, id := range ids {
			lines += fmt.Sprintf(`{"id":%q,"content":"%s %s"%s}`+"\n", id, text, id, more[id])
		}
		return lines
	}
	all := []string{"corrected", "dated", "expiring", "fielded", "labelled", "owned", "plain", "retitled", "tagged"}
	n.want(t, 200, nil, "POST", target, table("first", all...))
	n.want(t, 200, nil, "POST", target, table("second", all...)) // an import's own write is no edit
	n.want(t, 200, nil, "PATCH", docs+"corrected/snippets/0", `{"content":"mine"}`)
	n.want(t, 200, nil, "PATCH", docs+"expiring", `{"expires_at":"2999-01-01T00:00:00Z"}`)
	n.want(t, 200, nil, "PATCH", docs+"labelled", `{"metadata":{"approved":true}}`)
	n.want(t, 200, nil, "PATCH", docs+"retitled", `{"title":"Mine"}`)
	n.want(t, 200, nil, "PATCH", docs+"tagged", `{"metadata":{"tags":["a","mine"]}}`)

	var edited wire.FileResult
	n.want(t, 200, &edited, "POST", target+"&dry_run=true", table("third", append(all, "new")...))
	if got := fmt.Sprint(edited.WouldAdd, edited.WouldLoseEdits); got != "[new] [corrected retitled tagged]" {
		t.Errorf("a changed file would add, and lose the edits of: %s", got)
	}
	var missing wire.SyncResult
	n.want(t, 200, &missing, "POST", "/v1/collections/c/sync?source=s&dry_run=true",
		`{"files":[],"force":true,"delete":true}`)
	want := fmt.Sprint(all, []string{"corrected", "expiring", "labelled", "retitled", "tagged"})
	if got := fmt.Sprint(missing.WouldDelete, missing.WouldLoseEdits); got != want {
		t.Errorf("a missing file would delete, and lose the edits of: %s; want %s", got, want)
	}
	n.want(t, 200, nil, "GET", docs+"plain", "")
}

func TestAnUploadLosesNoEditThatItsDryRunHasNotSeen(t *testing.T) {
	const docs = "/v1/collections/c/docs/"
	const target = "/v1/collections/c/files?name=t.csv&sync=true"
	const changed = "id,text\n1,eins\n2,zwei\n3,drei\n"
	n := startNode(t, nil)
	n.want(t, 200, nil, "POST", target, "id,text\n1,one\n2,two\n3,three\n4,four\n")
	correct := func(id string) { n.want(t, 200, nil, "PATCH", docs+id+"/snippets/0", `{"content":"mine"}`) }
	condition := func() string {
		var trial wire.FileResult
		n.want(t, 200, &trial, "POST", target+"&dry_run=true", changed)
		return "&edits_tag=" + trial.EditsTag
	}
	wantTexts := func(want ...string) {
		t.Helper()
		for i, text := range want {
			var doc wire.Document
			n.want(t, 200, &doc, "GET", fmt.Sprint(docs, i+1), "")
			if got := doc.Snippets[0].Content; got != text {
				t.Errorf("row %d has the text %q, want %q", i+1, got, text)
			}
		}
	}
	for _, id := range []string{"1", "2", "4"} { // the file would overwrite two of them, and delete the third
		seen := condition()
		correct(id)
		n.want(t, 412, nil, "POST", target+seen, changed)
	}
	wantTexts("mine", "mine", "three", "mine")

	agreed := target + condition()
	for range 2 {
		n.want(t, 200, nil, "POST", agreed, changed, "Idempotency-Key", "agreed")
	}
	wantTexts("eins", "zwei", "drei")
	n.want(t, 404, nil, "GET", docs+"4", "")
}

func TestAnUploadSparesAnEditThatArrivesBetweenItsSteps(t *testing.T) {
	const target = filesPath + "?name=t.csv"
	const lastRow = "/v1/collections/c/docs/300"
	table := func(text string) string {
		lines := []string{"id,text"}
		for id := 1; id <= 300; id++ {
			lines = append(lines, fmt.Sprint(id, ",", text))
		}
		return strings.Join(lines, "\n")
	}
	n := startNode(t, nil)
	n.want(t, 200, nil, "POST", target, table("old"))
	n.onPropose = func(context.Context, *command.Command) error {
		n.onPropose = nil
		n.do(t, "PATCH", lastRow+"/snippets/0", `{"content":"mine"}`)
		return nil
	}
	n.want(t, 504, nil, "POST", target+"&edits_tag=none", table("new"), "Idempotency-Key", "k")
	n.want(t, 412, nil, "POST", target+"&edits_tag=none", table("new"), "Idempotency-Key", "k")
	var doc wire.Document
	if n.want(t, 200, &doc, "GET", lastRow, ""); doc.Snippets[0].Content != "mine" {
		t.Errorf("the last row has the text %q", doc.Snippets[0].Content)
	}
}

func TestAnEditsTagLetsAnUploadReplaceACorrectedMissingFileAtAQuota(t *testing.T) {
	const folder = "source=s" + asGuest
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c", `{"quota":{"documents":1}}`)
	n.upload(t, "name=a.md&in_folder=true&sync=true&"+folder, "One")
	n.want(t, 200, nil, "PATCH", "/v1/collections/c/docs/a.md/snippets/0", `{"content":"mine"}`)
	var plan wire.SyncResult
	n.want(t, 200, &plan, "POST", "/v1/collections/c/sync?"+folder, `{"files":[{"path":"b.md"}],"force":true}`)
	takesOver := "&takes_over=" + url.QueryEscape(plan.Send[0].TakesOver)
	n.upload(t, "name=b.md&in_folder=true&sync=true&edits_tag=none&"+folder+takesOver, "Two")
	n.wantIDs(t, "b.md")
}
