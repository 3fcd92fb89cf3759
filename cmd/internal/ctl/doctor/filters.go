package doctor

import (
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// filterIndexes reports the collections that have lost their filter index on a node.
func filterIndexes(n wire.NodeStatus) []Check {
	lost := n.Storage.WithoutFilterIndex
	if len(lost) == 0 {
		return nil
	}
	return []Check{newCheck("filter index", n.ID, Warn,
		"it doesn't fit into memory, so filters read the documents of: "+strings.Join(lost, ", "),
		"Raise --memory-limit, or --vector-memory if it is set: filter indexes get half as much as vectors. Or store "+
			"lists and objects that no filter looks into as one JSON string, or in another collection. A later filter "+
			"loads the index again.")}
}
