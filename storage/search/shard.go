package search

import (
	"cmp"
	"context"
	"slices"

	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ShardSearch is one shard's side of a distributed search, in one pinned state. It implements rank.Shard. Its methods
// must not be called at the same time.
type ShardSearch struct {
	x      *searcher
	cancel context.CancelFunc
}

// BeginPart begins a search by calling begin, with a context that outlives ctx once begin has returned. The caller
// closes the search.
func BeginPart(ctx context.Context, begin func(context.Context) (Search, error)) (*ShardSearch, error) {
	// The steps of a search arrive in separate requests, so it can't keep the context of the first. That of the
	// current step cancels it only while the step runs.
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancel)()
	s, err := begin(own)
	if err != nil {
		cancel()
		return nil, cmp.Or(ctx.Err(), err) // err would say "canceled" even for a deadline
	}
	return &ShardSearch{s.x, cancel}, nil
}

// Close frees the state.
func (p *ShardSearch) Close() {
	p.cancel()
	p.x.close()
}

// View returns the state. It is closed with the search.
func (p *ShardSearch) View() View { return p.x.view }

// step runs one step of the search. If ctx ends meanwhile, that cancels the whole search.
func (p *ShardSearch) step(ctx context.Context, do func(x *searcher) error) error {
	if p.x.coll == nil {
		return nil // a shard that doesn't have the collection contributes nothing
	}
	defer context.AfterFunc(ctx, p.cancel)()
	p.x.meter = snippet.MeterOf(ctx)
	defer p.x.forgetShown() // the documents of the hits are charged only to this step's meter, so they must not stay
	if err := do(p.x); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	return nil
}

// Search searches only this shard. The result is nil if there is no such collection.
func (p *ShardSearch) Search(ctx context.Context) (result *snippet.SearchResult, err error) {
	err = p.step(ctx, func(x *searcher) (err error) {
		result, err = x.result()
		return err
	})
	return result, err
}

// Count implements rank.Shard.
func (p *ShardSearch) Count(ctx context.Context, corrected string) (*rank.Counts, error) {
	counts := &rank.Counts{}
	err := p.step(ctx, func(x *searcher) (err error) {
		counts.Snippets = x.counts.Snippets
		counts.Embedded = x.counts.Embedded
		if x.q.RecencyMs > 0 {
			if counts.NewestMs, err = x.newest(); err != nil {
				return err
			}
		}
		if corrected == "" { // the coordinator keeps the clues of the first round
			if counts.Clues, err = x.clues(); err != nil {
				return err
			}
		}
		if x.index != nil && !x.q.OnlyUnderstand {
			err = x.countText(counts, corrected)
		}
		return err
	})
	return counts, err
}

// List implements rank.Shard.
func (p *ShardSearch) List(
	ctx context.Context, all *rank.Counts, match, near int, created snippet.Period,
) (*rank.Candidates, error) {
	lists := &rank.Candidates{Exact: true}
	err := p.step(ctx, func(x *searcher) error {
		if err := x.turn.Acquire(x.ctx); err != nil {
			return err
		}
		defer x.turn.Release()
		// The summed clues make each shard understand the same speakers and dates as the coordinator.
		x.understand(all.Clues, all.Snippets)
		return x.within(created, func(w *searcher) error {
			// A list within a period only adds candidates for the boost by time. It isn't fused, so it doesn't need the
			// second vector.
			twoVectors := w.q.HasTwoVectors() && !created.Bounded()
			return w.lists(lists, all, match, near, twoVectors)
		})
	})
	return lists, err
}

// Fetch implements rank.Shard.
func (p *ShardSearch) Fetch(ctx context.Context, hits []rank.Scored) (shown []snippet.Hit, err error) {
	err = p.step(ctx, func(x *searcher) (err error) {
		shown, err = x.readHits(hits)
		return err
	})
	return shown, err
}

// lists fills in the best match hits by text, and the best near hits by each vector. all are the counts of all shards.
func (x *searcher) lists(lists *rank.Candidates, all *rank.Counts, match, near int, twoVectors bool) error {
	*lists = rank.Candidates{
		Snippets: x.counts.Snippets,
		Embedded: x.lastingVectors(),
		Outdated: x.outdated,
		Exact:    x.isExact(),
	}
	x.merged = true
	if x.index != nil && x.textQuery == nil { // usually Count has parsed it
		if err := x.parse(x.q.Text); err != nil {
			return err
		}
	}
	if x.index != nil {
		x.index.Global = all.Text
	}
	found, err := x.mayFind()
	if err != nil {
		return err
	}
	if !found {
		lists.Warning, err = x.warning()
		return err
	}
	// The vectors come first, so that the text search can score their hits in the same pass.
	var nearest, whole, matching []rank.Scored
	if near > 0 {
		if nearest, _, err = x.nearest(near); err != nil {
			return err
		}
	}
	if twoVectors {
		if whole, err = x.nearestWhole(near); err != nil {
			return err
		}
	}
	if match > 0 {
		if matching, _, err = x.matching(match, slices.Concat(nearest, whole)); err != nil {
			return err
		}
		lists.Highest = x.index.Highest
	}
	if lists.Near, err = x.candidates(nearest); err != nil {
		return err
	}
	if lists.Match, err = x.candidates(matching); err != nil {
		return err
	}
	if lists.Whole, err = x.candidates(whole); err != nil {
		return err
	}
	if err = x.correctIndexes(lists.Near, lists.Match, lists.Whole); err != nil {
		return err
	}
	lists.Exact = x.isExact()
	if len(nearest)+len(matching) == 0 {
		lists.Warning, err = x.warning()
	}
	return err
}

// fullLists is the length up to which a list includes its hits in full, which saves the coordinator the round of Fetch.
const fullLists = 32

// candidates returns what the coordinator must know of hits to merge them with those of other shards.
func (x *searcher) candidates(hits []rank.Scored) ([]rank.Candidate, error) {
	list := make([]rank.Candidate, len(hits))
	// If neighbours are wanted, leave the hits to Fetch, so that neighbours are read only for the final page.
	full := len(hits) <= fullLists && x.q.Neighbors == 0
	for i, hit := range hits {
		candidate := &list[i]
		candidate.Number = hit.Number
		candidate.Score = hit.Score
		var err error
		// A full hit has the sort key too, except for whether it begins a section, which a hybrid search needs.
		if !full || x.q.Mode == snippet.Hybrid {
			if err = x.readSortKey(candidate); err != nil {
				return nil, err
			}
		}
		if full {
			if candidate.Hit, err = x.hit(hit); err != nil {
				return nil, err
			}
			candidate.ID = candidate.Hit.Document.ID
			candidate.Index = candidate.Hit.Index
			candidate.Text = candidate.Hit.TextScore
			// Few candidates reach the final page, so a second round costs less than sending their large metadata.
			full = candidate.Hit.Document.LargeBytes() == 0
		}
		if score, ok, err := x.fusionScore(hit.Number); err != nil {
			return nil, err
		} else if ok {
			candidate.Similarity = &score
		}

		// The coordinator can't read the snippet, so the candidate carries whatever the ranking may ask of a
		// rank.Source. Each of these may cost a read, and is sent only if this search needs it.
		if x.understanding.Ranks() {
			traitsOf := x.allTraitsOf
			// Statements count only among the best hits. Without a fusion, merging the shards' lists moves no hit up.
			if x.q.Mode == snippet.ByText && i >= rank.StatementDepth {
				traitsOf = x.traitsOf
			}
			traits, err := traitsOf(hit)
			if err != nil {
				return nil, err
			}
			candidate.Traits |= traits
		}
		mayRankAsTurn := x.understanding.RanksTurns() && i < rank.TurnDepth
		if mayRankAsTurn {
			candidate.Genre, err = ranked{x}.Genre(hit)
			if err != nil {
				return nil, err
			}
		}
		// This condition must match Ranking.weighsLengths in package rank.
		weighsLengths := x.q.Understand && x.q.Mode == snippet.Hybrid && x.q.Fusion == snippet.Relative
		if weighsLengths || mayRankAsTurn {
			if candidate.LongTurnWords, err = (ranked{x}).LongTurnWords(hit); err != nil {
				return nil, err
			}
		}
		if x.q.MinRelevance > 0 || x.understanding.NeedsRelevance(candidate.Traits) {
			if candidate.Relevance, err = x.relevance(hit.Number); err != nil {
				return nil, err
			}
		}
		if x.q.PrefersTime() {
			if candidate.CreatedMs, err = (ranked{x}).Created(hit); err != nil {
				return nil, err
			}
		}
		if x.understanding.SparesOrdinary() {
			if candidate.Kind, err = (ranked{x}).Kind(hit); err != nil {
				return nil, err
			}
		}
		if x.q.RecencyMs > 0 {
			if candidate.WrittenMs, err = (ranked{x}).Written(hit); err != nil {
				return nil, err
			}
		}
		if x.q.Diversity > 0 {
			if candidate.Vector, err = (ranked{x}).Vector(hit); err != nil {
				return nil, err
			}
		}
	}
	return list, nil
}

// readSortKey reads only what the rank of a hit may depend on.
func (x *searcher) readSortKey(candidate *rank.Candidate) error {
	t, err := x.text(candidate.Number)
	if err != nil {
		return err
	}
	candidate.ID = string(t.DocumentID)
	candidate.Index = t.Index // may be out of date; correctIndexes updates it if the ranking needs it
	if score, ok := x.textScores.of(candidate.Number); ok {
		candidate.Text = &score
	}
	if x.q.Mode != snippet.Hybrid {
		return nil
	}
	begins, err := x.beginsNamedSection(candidate.Number, t)
	if begins {
		candidate.Traits |= rank.BeginsNamedSection
	}
	return err
}

// correctIndexes updates Candidate.Index for snippets that have moved within their documents since their texts were
// written. An update costs a read of the document. The ranking compares indexes only within a document, to break a tie
// or to find neighbours. So a document's only candidate usually needs no update.
func (x *searcher) correctIndexes(sides ...[]rank.Candidate) error {
	firstNumber := map[string]uint64{} // by document id
	hasSeveral := map[string]bool{}
	for _, side := range sides {
		for _, candidate := range side {
			if number, seen := firstNumber[candidate.ID]; !seen {
				firstNumber[candidate.ID] = candidate.Number
			} else if number != candidate.Number { // the same snippet may be on several sides
				hasSeveral[candidate.ID] = true
			}
		}
	}
	for _, side := range sides {
		for i := range side {
			candidate := &side[i]
			if candidate.Hit != nil {
				continue // a full hit has the right index
			}
			// A search that prefers a time asks for further lists, which may have another hit of the document.
			mayBeCompared := hasSeveral[candidate.ID] || x.q.PrefersTime()
			if !mayBeCompared {
				continue
			}
			d, err := x.documentByID(candidate.ID)
			if err != nil {
				return err
			}
			if candidate.Index, err = x.currentIndex(d, candidate.Number, candidate.Index); err != nil {
				return err
			}
		}
	}
	return nil
}
