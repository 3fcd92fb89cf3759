package content

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The server may divide these writes, so the first attempt may have changed documents although its retry is refused.
func TestARefusalAfterAnUnknownAttemptClaimsNothing(t *testing.T) {
	for _, args := range [][]string{
		{"doc", "delete", "notes", "--owner", "user/ana"},
		{"doc", "delete", "notes", "a", "b"},
		{"doc", "patch", "notes", "--owner", "user/ana", "--metadata", `{"a":1}`},
		{"doc", "forget", "notes", "a"},
	} {
		var writes atomic.Int32
		url := ctltest.FakeNode(t, "n1", func(w http.ResponseWriter, r *http.Request) any {
			if r.Method == http.MethodGet {
				return wire.DocumentList{}
			}
			w.Header().Set("Content-Type", wire.TypeProblem)
			if writes.Add(1) == 1 {
				w.WriteHeader(http.StatusGatewayTimeout)
				return wire.Problem{Code: wire.CodeOutcomeUnknown, Outcome: "unknown"}
			}
			w.WriteHeader(http.StatusForbidden)
			return wire.Problem{Code: wire.CodeQuotaExceeded, Detail: "nothing was stored", Outcome: "not_applied"}
		})
		const want = "the last request was refused (nothing was stored); the write may have been applied"
		if got := snipctl(t, url, "", args...); got.Code != cli.ExitUnknown || !strings.Contains(got.ErrOut, want) {
			t.Errorf("%q: %+v", args, got)
		}
	}
}
