package doctor

import (
	"fmt"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Collections warns of each change of model that waits for an operator's confirmation. It also lists the collections
// for which the nodes suggest approximate search. These get the verdict OK, because exact search is a valid choice.
func Collections(all []wire.Collection) (checks []Check) {
	for i := range all {
		c := &all[i]
		if e := c.Embedding; e != nil && e.Change != nil && e.Change.NeedsConfirmation {
			checks = append(checks, Check{Name: "model change", Where: "collection " + c.Name, Verdict: Warn,
				Found:  fmt.Sprintf("the switch waits, because the new model has refused %d texts", e.Change.Refused),
				Advice: "Run `snipctl collection reembed " + c.Name + "` with `--confirm` or `--cancel`."})
		}
		if c.SuggestApproximate {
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
