package crashmatrix

import (
	"fmt"
	"net/http"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// A batch that settles links has two operations, so that the history of killSettling takes several.
const smallSettlements = string(failpoint.FactOperations) + "=set(2)"

var (
	leaderSettles = drive{name: "leader-settles-facts", nodes: 3, args: wholeLog, values: smallSettlements,
		kill: killSettling}
	aloneSettles = drive{name: "single-node-settles-facts", nodes: 1, args: wholeLog, values: smallSettlements,
		kill: killSettling}
)

// killSettling has the leader delete a trip, which has former versions and a home that waits for it. Nobody repeats the
// request. When the node is back, only the home must be left, as the current fact.
func killSettling(c *crash) *proctest.Node {
	const collection, trips = "/v1/collections/facts", 7
	n := c.Leader()
	last := "home"
	n.Must(http.StatusOK, http.MethodPost, collection+"/remember", wire.RememberInput{ID: last, Text: last}, nil)
	for i := range trips {
		in := wire.RememberInput{
			ID: fmt.Sprint("trip", i), Text: fmt.Sprint("Trip ", i), Days: 7, Replaces: []string{last},
		}
		n.Must(http.StatusOK, http.MethodPost, collection+"/remember", in, nil)
		last = in.ID
	}
	c.arm(n, c.result.point, c.result.hit)
	// Only a deletion that has been applied gets to the first point. The second may come before it, for an earlier
	// change.
	_, _ = n.Do(c.t.Context(), http.MethodDelete, collection+"/docs/"+last, nil)
	c.resume = func() {
		proctest.Eventually(c.t, "the trip's former versions are gone", func() error {
			var out wire.RecallResult
			n.Must(http.StatusOK, http.MethodPost, collection+"/recall?consistency=linearizable",
				wire.RecallInput{History: true}, &out)
			isUnchanged := c.result.point == failpoint.FactsSettled && len(out.Facts) == 1+trips
			if isSettled := len(out.Facts) == 1 && out.Facts[0].ReplacedBy == ""; !isSettled && !isUnchanged {
				return fmt.Errorf("the facts are %+v", out.Facts)
			}
			return nil
		})
	}
	return c.fall(n, c.result.point)
}
