package postgres

import (
	"context"
	"time"
)

const (
	dimension = 384
	limit     = 10 // hits of a search

	// stepTimeout only ends a round or a bulk load that hangs.
	stepTimeout = 30 * time.Minute
)

// database is snipdb or Postgres, with all its nodes. Methods without an error fail the benchmark.
type database interface {
	name() string
	version() string
	// cpuTime is what all processes of all nodes have used so far.
	cpuTime() time.Duration

	// connect makes sure that this many clients have an open connection to the leader.
	connect(clients int)
	// add stores a new document of one snippet.
	add(d document) request
	// replace stores a document in place of the one with its owner and id, in one transaction.
	replace(d document) request
	search(q query) request

	// bulkLoad returns a function that loads the documents into the empty database, and makes it ready for searches.
	bulkLoad(docs []document) (load func())
	// catchUp does the work that writes have put off.
	catchUp()
	// counts returns what each node has.
	counts() []counts
}

// request is encoded already, so that sending it takes little CPU time away from the servers. It is sent once, on the
// connection of a client.
type request func(ctx context.Context, client int) (response, error)

// response decodes the hits of a search, which can wait until the clock has stopped.
type response func() ([]hit, error)

type document struct {
	owner, id string
	texts     []string // one for each snippet
	vectors   []vector
}

type metadata struct {
	Kind   string `json:"kind"`
	Source string `json:"source"`
}

func (d document) metadata() metadata { return metadata{Kind: "note", Source: d.id} }

// hit is what a search must return for a snippet of the document.
func (d document) hit(index int) hit {
	return hit{owner: d.owner, id: d.id, index: index, text: d.texts[index], metadata: d.metadata()}
}

type hit struct {
	owner, id string
	index     int
	text      string
	metadata  metadata
}

// query is a search by text, by vector, or by both.
type query struct {
	owner  string // "" searches all owners, by vector and approximately
	text   string
	vector vector
	// plain makes snipdb do no more than Postgres: reciprocal rank fusion, without typos, speakers and dates.
	plain bool
}

type counts struct{ documents, snippets, vectors int }
