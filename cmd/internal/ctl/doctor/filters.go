package doctor

import (
	"fmt"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// filterIndexes reports the collections that have lost their filter index on a node.
func filterIndexes(n wire.NodeStatus) []Check {
	lost := n.Storage.WithoutFilterIndex
	if len(lost) == 0 {
		return nil
	}
	names := strings.Join(lost[:min(len(lost), maxNamed)], ", ")
	advice := "Raise --memory-limit, or --vector-memory if it is set: filter indexes get half as much as vectors. Or " +
		"store lists and objects that no filter looks into as one JSON string, or in another collection. After up to " +
		"five minutes, a filter then loads the index again."
	if len(lost) > maxNamed {
		names += fmt.Sprintf(" and %d more", len(lost)-maxNamed)
		advice += " `snipctl status -o json` shows all these collections in `without_filter_index`."
	}
	found := "it doesn't fit into memory, so filters read the documents of: " + names
	return []Check{NewCheck("filter index", n.ID, Warn, found, advice)}
}
