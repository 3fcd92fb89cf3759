package importer

import (
	"fmt"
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
