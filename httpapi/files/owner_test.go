package files

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAForcedOwnerKeepsOnlyItsOwnSyncMarks(t *testing.T) {
	options := Options{Owner: &wire.Owner{Type: "user", ID: "ana"}, ForceOwner: true}
	const own = `{"_import":{"owner":"user/ana"},"_upload":"f"}`
	for _, tt := range []struct{ owner, metadata, want string }{
		{"ana", own, own},
		{"ben", `{"_upload":"f","k":1}`, `{"k":1}`},
		{"ana", `{"_upload":"f","_upload_by":""}`, `{}`},
		{"ana", `{"_import":{"folder":"/handbook"}}`, `{}`},
	} {
		line := fmt.Sprintf(`{"id":"a","content":"x","owner":{"type":"user","id":%q},"metadata":%s}`,
			tt.owner, tt.metadata)
		result, err := ReadFile("f.ndjson", []byte(line), options)
		if err != nil {
			t.Fatal(err)
		}
		if doc := result.Documents[0]; string(doc.Metadata) != tt.want || doc.Owner.ID != "ana" {
			t.Errorf("%s: got %s of %v", line, doc.Metadata, doc.Owner)
		}
	}
}

// A document that silently gets no owner would survive the erasure of that owner.
func TestTheOwnerFieldAppliesToEveryKindOfFile(t *testing.T) {
	const mail = "From: Ana <Ana@example.org>\nTo: ben@example.org, cy@example.org\nSubject: Hi\n\nSee you.\n"
	for _, tt := range []struct{ name, content, field, want string }{
		{"a.md", "---\nuser_id: ana\n---\nA note.\n", "user_id", "ana"},
		{"a.txt", "A note.\n", "user_id", "noted"},
		{"a.eml", mail, "from", "ana@example.org"},
		{"a.eml", mail, "to", "refused"},
		{"a.eml", mail, "cc", "noted"},
		{"a.json", `{"ana": [{"role": "user", "content": "Hi"}], "ben": [{"role": "user", "content": "Ho"}]}`,
			"key", "ana"},
		{"a.json", `{"ana": {"monday": [{"text": "Hi"}], "friday": [{"text": "Ho"}]}, "ben": {"may": [{"text": "Hu"}]}}`,
			"key", "refused"},
	} {
		result, err := ReadFile(tt.name, []byte(tt.content), Options{OwnerField: tt.field})
		got := "no owner"
		switch {
		case err != nil || len(result.Documents) == 0:
			got = "refused"
		case result.Documents[0].Owner != nil:
			got = result.Documents[0].Owner.ID
		case strings.Contains(fmt.Sprint(result.Notes), "no value in"):
			got = "noted"
		}
		if got != tt.want {
			t.Errorf("the field %s of %q: got %s, want %s", tt.field, tt.content, got, tt.want)
		}
	}
}

func TestAFlawedOwnerOrExpiryDoesNotBecomeMetadata(t *testing.T) {
	const export = `{"id":"a","created_at":"2024-01-01T00:00:00Z","snippets":[{"content":"x"}],"tag":1,`
	for _, line := range []string{
		`{"id":"a","content":"x","expires_at":"tomorrow"}`,
		`{"id":"a","content":"x","owner":{"type":"user","name":"ana"}}`,
		export + `"expires_at":"tomorrow"}`,
		export + `"owner":"user/ana"}`,
	} {
		if got := read(t, "f.ndjson", line, Options{}); !strings.HasPrefix(got, "error: ") {
			t.Errorf("%s: got %s", line, got)
		}
	}
}
