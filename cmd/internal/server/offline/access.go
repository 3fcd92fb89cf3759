package offline

import (
	"fmt"
	"io"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm"
)

// warnIfOpen warns if a restored or recovered state has no tokens, unless the node's settings are known to require
// authentication anyway. The cluster that it replaces may have had tokens, and its users' programs would go on working.
func (f nodeFlags) warnIfOpen(output io.Writer, state *fsm.FSM) {
	shard, _ := state.Shard()
	storesTokens := shard == "" || shard == shards.Default
	if !storesTokens || len(state.Tokens()) > 0 || f.storageSettings(io.Discard).AlwaysAuthenticates() {
		return
	}
	fmt.Fprintln(output, "This state has no tokens. Unless the nodes have TLS or a root token, authentication is off: "+
		"everybody who can connect is an administrator. To prevent that, start them with --root-token-file")
}
