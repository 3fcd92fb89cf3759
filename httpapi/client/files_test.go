package client

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// The handler plays a half-upgraded cluster: an old node refuses force_owner, and a new node accepts the retry.
func TestOnlyAPlainUploadFallsBackForAnOlderNode(t *testing.T) {
	cl, warned := warningClient(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has(wire.ParamForceOwner) {
			w.Header().Set("Content-Type", wire.TypeProblem)
			w.WriteHeader(http.StatusBadRequest)
			_ = json.NewEncoder(w).Encode(wire.Problem{
				Code: wire.CodeInvalidParameter, Field: wire.ParamForceOwner, Outcome: OutcomeNotApplied,
			})
		}
	})
	guest := OwnedBy(&wire.Owner{Type: "user", ID: "guest"})
	for _, file := range []File{{ForceOwner: true}, {Metadata: []byte(`{"a":1}`)}, {ExpiresAt: time.Now()}} {
		_, _, err := cl.ImportFile(t.Context(), "c", file, guest)
		if CodeOf(err) != wire.CodeInvalidParameter || *warned != "" {
			t.Errorf("%+v: %v, and the warning %q", file, err, *warned)
		}
	}
	_, _, err := cl.ImportFile(t.Context(), "c", File{Name: "a.md"}, guest)
	if err != nil || *warned != ownerNotForced {
		t.Errorf("with only OwnedBy: %v, and the warning %q", err, *warned)
	}
}
