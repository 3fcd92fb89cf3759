package shards

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func TestNewShardsStartWithOneListOfAddresses(t *testing.T) {
	t.Parallel()
	for name, withTLS := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			// The cluster's own node has no part in this.
			c := proctest.Start(t, proctest.Options{Nodes: 1, TLS: withTLS})
			c.Nodes[0].Stop()
			first, b, late := c.LoneNode("a1"), c.LoneNode("b1"), c.LoneNode("c1")
			start := func(n *proctest.Node, shard string) {
				n.Start("--shard", shard, "--bootstrap-expect", "1", "--join", first.URL+","+b.URL+","+late.URL)
			}
			wantReason := func(n *proctest.Node, reason string) {
				proctest.Eventually(t, n.ID+" says what it waits for", func() error {
					response, err := n.Do(t.Context(), http.MethodGet, "/readyz", nil)
					if err == nil && !strings.Contains(string(response.Body), reason) {
						return fmt.Errorf("it says %s", response.Body)
					}
					return err
				})
			}
			start(b, "b")
			wantReason(b, "waits for a node of the default shard")

			// The silent node could have the data of a cluster whose default shard was emptied.
			start(first, "default")
			wantReason(first, late.HTTPAddr)

			start(late, "c")
			for _, n := range []*proctest.Node{first, b, late} {
				n.WaitReady()
			}
			proctest.Eventually(t, "both shards have joined", func() error {
				return errors.Join(c.CheckJoined("b"), c.CheckJoined("c"))
			})
		})
	}
}
