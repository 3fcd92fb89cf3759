package postgres

import (
	"fmt"
	"slices"
	"sort"
)

const (
	manyClients = 16
	allOwners   = 200 // at scale 1

	// putsPerRound is how many large documents are written in one round, at scale 1.
	putsPerRound = 2560

	// minRecall is the recall@10 that approximate searches must reach.
	minRecall = 0.99

	allLoads = "workflow new single agent whole"
)

var loads = map[string]func(*run){
	"workflow": (*run).workflow,
	"new":      (*run).newDocuments,
	"single":   (*run).single,
	"agent":    (*run).agent,
	"whole":    (*run).whole,
}

// workflow has workers that replace large documents.
func (r *run) workflow() {
	// With a multiple of the clients, each document has one client, so its last version is known.
	stored := manyClients * r.scaled(125)
	r.putDocuments("replace a document of 8 snippets", stored, stored)
}

// newDocuments has the same workers store documents that don't exist yet. Replacing favours snipdb, which never writes
// the postings of a snippet that is soon replaced. Here every snippet has to be indexed.
func (r *run) newDocuments() {
	stored := manyClients * r.scaled(125)
	r.putDocuments("store a new document of 8 snippets", stored, stored+r.perRound(putsPerRound))
}

// putDocuments loads `stored` large documents, and then measures further puts. The ids repeat after `ids` documents.
func (r *run) putDocuments(name string, stored, ids int) {
	var versions []document
	for i := range stored + r.perRound(putsPerRound) {
		n := i % ids
		d := r.data.document(n%allOwners, fmt.Sprint("doc-", n), shape{snippets: 8, characters: 500})
		versions = append(versions, d)
	}
	r.bulkLoad(versions[:stored])
	r.postgres.checkPlans("delete")
	puts := each(versions[stored:], func(db database, d document) operation { return operation{db.replace(d)} })
	r.measure(row{name: name, clients: manyClients, writes: true}, puts)
	r.checkStored(versions[len(versions)-ids:])
}

// single adds facts of one short snippet.
func (r *run) single() {
	var docs []document
	newFacts := func(n int) []document {
		for range n {
			id := fmt.Sprint("fact-", len(docs))
			docs = append(docs, r.data.document(len(docs)%allOwners, id, shape{snippets: 1, characters: 100}))
		}
		return docs[len(docs)-n:]
	}
	add := func(db database, d document) operation { return operation{db.add(d)} }
	r.bulkLoad(newFacts(r.scaled(5000)))
	r.measure(row{name: "add one snippet", clients: 1, writes: true}, each(newFacts(r.perRound(2000)), add))
	r.measure(row{name: "add one snippet", clients: manyClients, writes: true}, each(newFacts(r.perRound(8000)), add))
	r.checkStored(docs)
}

// agent searches the memory of one owner at a time, and adds to it.
func (r *run) agent() {
	owners := r.scaled(allOwners)
	docs := r.data.memories(owners)
	r.bulkLoad(docs)
	r.postgres.checkPlans("vector", "text", "hybrid")
	r.checkStored(docs)

	o := newOracle(docs)
	// The owners ask in turn, each time with another question and a new vector.
	queries := func(n int, next func() query) []query {
		all := make([]query, n)
		for i := range all {
			all[i] = next()
			all[i].owner = ownerName(i % owners)
		}
		return all
	}
	for _, kind := range []struct {
		name string
		next func() query
	}{
		{"an owner's search by vector", func() query { return query{vector: r.data.vector()} }},
		{"an owner's search by text", func() query { return query{text: r.data.question()} }},
		{"an owner's hybrid search", func() query { return query{text: r.data.question(), vector: r.data.vector()} }},
	} {
		r.warmUp(1, queries(12*owners, kind.next))
		r.measureOwnersSearches(row{name: kind.name, clients: 1}, o, queries(r.perRound(640), kind.next))
		r.warmUp(manyClients, queries(10*manyClients, kind.next))
		r.measureOwnersSearches(row{name: kind.name, clients: manyClients}, o, queries(r.perRound(1280), kind.next))
	}
	plain := func() query { return query{text: r.data.question(), vector: r.data.vector(), plain: true} }
	r.measureOwnersSearches(row{name: "… snipdb with rank fusion only", clients: manyClients, variant: true},
		o, queries(r.perRound(1280), plain))

	facts := r.rememberAndRecall(owners)
	r.checkStored(append(docs, facts...))
}

func (r *run) warmUp(clients int, queries []query) {
	for _, s := range r.servers {
		r.search(s, clients, queries)
	}
}

// measureSearches measures a row, and returns each server's checked hits.
func (r *run) measureSearches(row row, o *oracle, queries []query) (found [2][][]hit) {
	for i, outcomes := range r.measure(row, searches(queries)) {
		s := r.servers[i]
		found[i] = r.hits(s, outcomes)
		must(r.tb, s.name(), o.check(queries, found[i]))
	}
	return found
}

// measureOwnersSearches also demands that searches by vector are exact. Searches by text have no single right answer,
// so it reports how far the servers agree.
func (r *run) measureOwnersSearches(row row, o *oracle, queries []query) {
	found := r.measureSearches(row, o, queries)
	if queries[0].text == "" {
		cutoffs := o.cutoffs(r.ctx, queries)
		for i, s := range r.servers {
			if recall := o.recall(queries, cutoffs, found[i]); recall < 1 {
				r.tb.Fatalf("%s has a recall of %v in exact searches", s.name(), recall)
			}
		}
	}
	if queries[0].vector == nil && row.clients == manyClients {
		r.report.note(agreement(found))
	}
}

func agreement(found [2][][]hit) string {
	var ours, theirs, both float64
	for i, hits := range found[0] {
		ours += float64(len(hits))
		theirs += float64(len(found[1][i]))
		for _, h := range hits {
			if slices.Contains(found[1][i], h) {
				both++
			}
		}
	}
	n := float64(len(found[0]))
	return fmt.Sprintf("By text, snipdb returns %.1f hits and Postgres %.1f, of which %.1f are the same.",
		ours/n, theirs/n, both/n)
}

// rememberAndRecall measures writes that are each followed by a hybrid search, which must find the new snippet. It
// returns what it has written.
func (r *run) rememberAndRecall(owners int) []document {
	var facts []document
	for i := range r.perRound(1280) {
		facts = append(facts, r.data.document(i%owners, fmt.Sprint("fact-", i), shape{snippets: 1, characters: 250}))
	}
	addAndSearch := each(facts, func(db database, d document) operation {
		q := query{owner: d.owner, text: firstWords(d.texts[0]), vector: d.vectors[0]}
		return operation{db.add(d), db.search(q)}
	})
	outcomes := r.measure(row{name: "add a snippet, then find it", clients: manyClients, writes: true}, addAndSearch)
	for i, s := range r.servers {
		for n, hits := range r.hits(s, outcomes[i]) {
			if !slices.Contains(hits, facts[n].hit(0)) {
				r.tb.Fatalf("%s doesn't find what it has just stored: %+v", s.name(), facts[n].hit(0))
			}
		}
	}
	return facts
}

// whole loads the memories of all owners, and searches them all by vector, approximately.
func (r *run) whole() {
	docs := r.data.memories(r.scaled(allOwners))
	o := newOracle(docs)
	loaded := r.bulkLoad(docs)
	r.checkStored(docs)
	fmt.Println("building the HNSW index")
	withHNSW := sum([]cost{loaded[1], r.cost(r.servers[1], quietAfterWrites, r.postgres.buildHNSW)})
	r.postgres.checkPlans("whole")
	snippets := len(o.vectorOf)
	ours := loaded[0].per(snippets)
	withoutHNSW := loaded[1].per(snippets)
	r.report.rows = append(r.report.rows,
		row{name: "bulk load, per snippet", clients: 1, bulk: true, figures: [2]figures{ours, withHNSW.per(snippets)}},
		row{name: "… Postgres without HNSW", clients: 1, variant: true, figures: [2]figures{ours, withoutHNSW}},
	)

	queries := func(n int) []query {
		all := make([]query, n)
		for i := range all {
			all[i] = query{vector: r.data.vector()}
		}
		return all
	}
	trial := queries(300)
	efSearch := r.tuneEFSearch(o, trial)
	name := fmt.Sprintf("search all %s by vector", thousands(float64(snippets)))
	r.warmUp(1, trial)
	r.measureSearches(row{name: name, clients: 1}, o, queries(r.perRound(240)))
	r.warmUp(manyClients, trial)
	asked := queries(r.perRound(480))
	found := r.measureSearches(row{name: name, clients: manyClients}, o, asked)

	cutoffs := o.cutoffs(r.ctx, asked)
	recall := o.recall(asked, cutoffs, found[0])
	const samplingError = 0.005
	if recall < minRecall-samplingError {
		r.tb.Fatalf("snipdb has a recall of only %.3f", recall)
	}
	r.report.note(fmt.Sprintf("Searches of all have a recall@10 of %.3f in snipdb, and of %.3f in Postgres with "+
		"`ef_search` %d.", recall, o.recall(asked, cutoffs, found[1]), efSearch))
}

// tuneEFSearch gives Postgres the lowest ef_search that reaches minRecall, or else the highest that there is.
func (r *run) tuneEFSearch(o *oracle, trial []query) int {
	steps := []int{20, 30, 40, 50, 60, 80, 100, 120, 150, 180, 220, 260, 320, 400, 500, 650, 800, 1000}
	cutoffs := o.cutoffs(r.ctx, trial)
	r.postgres.connect(manyClients)
	lowest := sort.Search(len(steps)-1, func(i int) bool {
		r.postgres.setEFSearch(steps[i])
		return o.recall(trial, cutoffs, r.search(r.postgres, 1, trial)) >= minRecall
	})
	r.postgres.setEFSearch(steps[lowest])
	return steps[lowest]
}
