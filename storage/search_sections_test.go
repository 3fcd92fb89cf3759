package storage

import (
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

func TestTheSectionThatAQueryNamesBeginsTheHits(t *testing.T) {
	testenv.Long(t)
	const steps = "\n\nStop all nodes, move their directories away, and run the command on one machine."
	for _, c := range []struct{ heading, query, want string }{
		{"Restore", "how do I restore a backup", "page#4"},
		{"3.1 Restoring it", "how do I restore a backup", "page#4"},
		{"Restore one shard", "how do I restore a backup", "page"}, // half of the words are too few
		{"Page 14", "restore a page of a backup", "page"},          // else the query would name every page of a PDF file
		{"Page 14", "restore page 14 of a backup", "page#4"},
		{"Restore", "backup", "page"}, // an outer heading names no section
	} {
		const page = "## Backup and restore > "
		db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(20), memory{
			id: "page",
			texts: []string{
				page + "Check\n\nbackup list, backup verify", "x", "y", "z",
				page + c.heading + steps, page + c.heading + steps + " Then wait.",
			},
			cosines: []float64{0.48, 0, 0, 0, 0.44, 0.45},
		})...)
		if _, names := recall(t, db, snippet.Search{Text: c.query}); names[0] != c.want {
			t.Errorf("%q with the heading %q finds %v, want %s first", c.query, c.heading, names, c.want)
		}
	}
}
