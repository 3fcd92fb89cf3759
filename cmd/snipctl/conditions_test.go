package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
)

func TestNoConditionIsDroppedInSilence(t *testing.T) {
	const both = `"owners":[{"type":"u","id":"a"},{"type":"u","id":"b"}]`
	for _, c := range []struct{ command, sent, message string }{
		{"doc delete c --owner u/a --owner u/b", "", "--owner is repeated"},
		{"doc list c --owner u/a --owner u/b", "", "use --owners"},
		{`doc count c --filter {"a":1} --filter {"b":1}`, "", "--filter is repeated"},
		{"doc delete c --metadata a=1 --metadata a=2", "", "--metadata is repeated"},
		{"export c --metadata a=1,a=2", "", "--metadata is repeated"},
		{"doc count c --metadata a=1 --metadata b=2", "metadata.a=1&metadata.b=2", ""},
		{"doc delete c --owner u/a --filter=", "", "--filter is empty"},
		{"doc delete c id --if-revision 0", "", "--if-revision is empty or zero"},
		{`doc patch c --owner u/a --metadata {"a":1} --filter=`, "", "--filter is empty"},
		{"export c --filter=", "", "--filter is empty"},
		{"export c --updated-before 0001-01-01T00:00:00Z", "", "--updated-before is empty or zero"},
		{"doc count c --owner u/a --filter=", "owner_id=a", ""},
		{"import c - --owner=", "", "must be TYPE/ID"},
		{"import c . --source=", "", "--source is empty"},
		{"import c . --metadata=", "", "--metadata is empty"},
		{"import c - --owner-field=", "", "--owner-field is empty"},
		{"mcp --owner=", "", "must be TYPE/ID"},
		{"mcp --owner u/a --owner u/b", "", "use --read-owner"},
		{"doc count c --owner u/a --owner u/a", "owner_id=a", ""},
		{"search c text --owner u/a --owner u/b", both, ""},
		{"search c text --owners u/a,u/b", both, ""},
		{"doc list c --owners u/a,u/b", both, ""},
		{"doc count c --owners u/a --owners u/b", both, ""},
		{"doc list c --owners=", "", "--owners is empty"},
		{"doc list c --owners=u/a,", "", "--owners is empty"},
		{"doc list c --owners u/a --owner u/b", "", "owners"},
		{"mcp --read-owner u/a", "", "needs --owner"},
		{"token create --role read --collection=", "", "--collection is empty"},
		{"token create --role read --collection a --collection=", "", "--collection is empty"},
		{"token create --role read --collection a --collection b", `"collections":["a","b"]`, ""},
		{"token create --role read --role admin", "", "--role is repeated"},
		{"token create --role read --expires 0", "", "--expires is empty or zero"},
	} {
		var sent string
		url := ctltest.FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
			body, _ := io.ReadAll(r.Body)
			sent += r.URL.RawQuery + string(body)
			return map[string]bool{"exact": true}
		})
		got := snipctl(t, url, "", strings.Fields("-o json "+c.command)...)
		has := func(text, part string) bool { return strings.Contains(text, part) && (text == "") == (part == "") }
		if !has(sent, c.sent) || !has(got.ErrOut, c.message) {
			t.Errorf("%s has sent %q: %+v", c.command, sent, got)
		}
	}
}

func TestAnEmptyConditionInTheSettingsIsRefused(t *testing.T) {
	url, requests := ctltest.Server(t, http.StatusOK, map[string]any{})
	config := filepath.Join(t.TempDir(), "snipctl.yaml")
	if err := os.WriteFile(config, []byte("export: {filter: []}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SNIPCTL_TOKEN_CREATE_COLLECTION", "")
	for _, command := range []string{"token create --role read", "export c --config " + config} {
		got := snipctl(t, url, "", strings.Fields(command)...)
		if got.Code != cli.ExitUsage || !strings.Contains(got.ErrOut, "is empty") || len(*requests) > 0 {
			t.Errorf("%s: %+v", command, got)
		}
	}
}
