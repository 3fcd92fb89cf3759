package main

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestNoConditionIsDroppedInSilence(t *testing.T) {
	const both = `"owners":[{"type":"u","id":"a"},{"type":"u","id":"b"}]`
	for _, c := range []struct{ command, sent, message string }{
		{"doc delete c --owner u/a --owner u/b", "owner_id=b", "--owner is repeated"},
		{"doc list c --owner u/a --owner u/b", "owner_id=b", "use --owners"},
		{`doc count c --filter {"a":1} --filter {"b":1}`, "filter=", "--filter is repeated"},
		{"doc count c --owner u/a --owner u/a", "owner_id=a", ""},
		{"search c text --owner u/a --owner u/b", both, ""},
		{"search c text --owners u/a,u/b", both, ""},
		{"doc list c --owners u/a,u/b", both, ""},
		{"doc count c --owners u/a --owners u/b", both, ""},
		{"doc list c --owners=", "", "--owners is empty"},
		{"doc list c --owners=u/a,", "", "must be TYPE/ID"},
		{"doc list c --owners u/a --owner u/b", "", "owners"},
		{"mcp --read-owner u/a", "", "needs --owner"},
		{"token create --role read --collection=", "read", "for all collections"},
	} {
		var sent string
		url := fakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
			body, _ := io.ReadAll(r.Body)
			sent += r.URL.RawQuery + string(body)
			return map[string]bool{"exact": true}
		})
		got := snipctl(t, url, "", strings.Fields("-o json "+c.command)...)
		has := func(text, part string) bool { return strings.Contains(text, part) && (text == "") == (part == "") }
		if !has(sent, c.sent) || !has(got.errOut, c.message) {
			t.Errorf("%s has sent %q: %+v", c.command, sent, got)
		}
	}
}
