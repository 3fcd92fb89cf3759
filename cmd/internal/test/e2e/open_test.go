package e2e

import (
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The token is revoked at a node that has only a copy of the tokens.
func TestEveryNodeAndCommandWarnsOfAnOpenCluster(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	first := c.Nodes[0]
	other := c.AddShard("b", 1)[0]
	var token wire.Token
	first.Must(http.StatusCreated, http.MethodPost, "/v1/tokens", wire.TokenInput{Role: "admin"}, &token)
	first.WaitLog("authentication is on")
	other.WaitLog("authentication is on")

	code, out := snipctl(t, []*proctest.Node{other}, "--token", token.Token, "token", "revoke", token.ID)
	if code != 0 {
		t.Errorf("the exit code is %d", code)
	}
	wantText(t, out, "warning: that was the last token", "snipctl token create --role admin", "revoked")
	first.WaitLog("authentication is off")
	other.WaitLog("authentication is off")

	first.Stop()
	other.Stop()
	const noTokens = "This state has no tokens"
	wantText(t, runRecover(t, first), noTokens)
	if out := runRecover(t, other); strings.Contains(out, noTokens) {
		t.Errorf("a shard that never has tokens says:\n%s", out)
	}
}
