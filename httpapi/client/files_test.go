package client

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAnOlderNodeGetsNoFileWithForceOwner(t *testing.T) {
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
	_, _, err := cl.ImportFile(t.Context(), "c", File{Name: "a.md", ForceOwner: true}, guest)
	if CodeOf(err) != wire.CodeInvalidParameter || *warned != "" {
		t.Errorf("with ForceOwner: %v, and the warning %q", err, *warned)
	}
	_, _, err = cl.ImportFile(t.Context(), "c", File{Name: "a.md"}, guest)
	if err != nil || *warned != ownerNotForced {
		t.Errorf("with only OwnedBy: %v, and the warning %q", err, *warned)
	}
}
