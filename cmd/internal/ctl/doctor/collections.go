package doctor

import (
	"fmt"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Collections passes on the nodes' suggestions for collections. Exact search is a valid choice, so the verdict is ok.
func Collections(all []wire.Collection) (checks []Check) {
	for i := range all {
		if c := &all[i]; c.SuggestApproximate {
			checks = append(checks, Check{Name: "exact search", Where: "collection " + c.Name, Verdict: OK,
				Found: fmt.Sprintf("%d vectors", c.Embedded), Advice: ApproximateAdvice(c.Name)})
		}
	}
	return checks
}

// ApproximateAdvice says what a collection gains by the setting approximate, and how to set it.
func ApproximateAdvice(collection string) string {
	return "Searches of the whole collection are several times faster if they may miss about 1 % of the nearest " +
		"vectors: `snipctl collection update " + collection + " --approximate`."
}
