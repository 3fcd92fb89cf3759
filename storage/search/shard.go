package search

import (
	"cmp"
	"context"
	"slices"

	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// ShardSearch is one shard's side of a distributed search, in one pinned state. It implements rank.Shard. Its methods
// must not be called at the same time.
type ShardSearch struct {
	x      *searcher
	cancel context.CancelFunc
}

// Part is the released name of ShardSearch.
type Part = ShardSearch

// BeginPart begins a search by calling begin, with a context that outlives ctx once begin has returned. The caller
// closes the search.
func BeginPart(ctx context.Context, begin func(context.Context) (Search, error)) (*ShardSearch, error) {
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancel)()
	s, err := begin(own)
	if err != nil {
		cancel()
		return nil, cmp.Or(ctx.Err(), err)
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

// step does one step of the search. If its context ends meanwhile, the search does, too.
func (p *ShardSearch) step(ctx context.Context, do func(x *searcher) error) error {
	if p.x.coll == nil {
		return nil
	}
	defer context.AfterFunc(ctx, p.cancel)()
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
		counts.Snippets, counts.Embedded = x.counts.Snippets, x.counts.Embedded
		if x.q.RecencyMs > 0 {
			if counts.NewestMs, err = x.newest(); err != nil {
				return err
			}
		}
		if corrected == "" {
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
		if err := x.acquirePermit(); err != nil {
			return err
		}
		defer x.permit.release()
		x.understand(all.Clues, all.Snippets)
		return x.within(created, func(w *searcher) error {
			return w.lists(lists, all, match, near, w.q.HasTwoVectors() && !created.Bounded())
		})
	})
	return lists, err
}

// Fetch implements rank.Shard.
func (p *ShardSearch) Fetch(ctx context.Context, hits []rank.Scored) ([]snippet.Hit, error) {
	shown := make([]snippet.Hit, 0, len(hits))
	err := p.step(ctx, func(x *searcher) error {
		for _, hit := range hits {
			full, err := x.hit(hit)
			if err != nil {
				return err
			}
			shown = append(shown, *full)
		}
		return nil
	})
	return shown, err
}

func (x *searcher) lists(lists *rank.Candidates, all *rank.Counts, match, near int, twoVectors bool) error {
	*lists = rank.Candidates{Exact: true, Snippets: x.counts.Snippets, Embedded: x.counts.Embedded}
	lists.Outdated, lists.Exact = x.outdated, x.exactly()
	x.merged = true
	if x.index != nil && x.textQuery == nil { // usually Count has parsed it
		if err := x.parse(x.q.Text); err != nil {
			return err
		}
	}
	found, err := x.mayFind()
	if err == nil && !found {
		lists.Warning, err = x.warning()
	}
	if err != nil || !found {
		return err
	}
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
		x.index.Global = all.Text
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
	if err = x.placeAll(lists.Near, lists.Match, lists.Whole); err != nil {
		return err
	}
	lists.Exact = x.exactly()
	if len(nearest)+len(matching) == 0 {
		lists.Warning, err = x.warning()
	}
	return err
}

// fullLists is up to how many hits a list has them in full. Nearly all that are shown are then there already.
const fullLists = 32

// candidates returns what the coordinator must know of hits to merge them with those of other shards.
func (x *searcher) candidates(hits []rank.Scored) ([]rank.Candidate, error) {
	list := make([]rank.Candidate, len(hits))
	for i, hit := range hits {
		l := &list[i]
		l.Number, l.Score = hit.Number, hit.Score
		var err error
		full := len(hits) <= fullLists
		if !full || x.q.Mode == snippet.Hybrid { // a full hit has all that readSortKey reads but the section
			if err = x.readSortKey(l); err != nil {
				return nil, err
			}
		}
		if full {
			if l.Hit, err = x.hit(hit); err != nil {
				return nil, err
			}
			l.ID, l.Index, l.Text = l.Hit.Document.ID, l.Hit.Index, l.Hit.TextScore
		}
		if score, ok, err := x.fusionScore(hit.Number); err != nil {
			return nil, err
		} else if ok {
			l.Similarity = &score
		}
		if x.understanding.Ranks() {
			traitsOf := x.allTraitsOf
			if x.q.Mode == snippet.ByText && i >= rank.StatementDepth { // without fusion, merging moves no hit up
				traitsOf = x.traitsOf
			}
			traits, err := traitsOf(hit)
			if err != nil {
				return nil, err
			}
			l.Traits |= traits
		}
		if x.q.MinRelevance > 0 || x.understanding.NeedsRelevance(l.Traits) {
			if l.Relevance, err = x.relevance(hit.Number); err != nil {
				return nil, err
			}
		}
		if x.q.PrefersTime() {
			if l.CreatedMs, err = (ranked{x}).Created(hit); err != nil {
				return nil, err
			}
		}
		if x.q.RecencyMs > 0 {
			if l.WrittenMs, err = (ranked{x}).Written(hit); err != nil {
				return nil, err
			}
		}
		if x.q.Diversity > 0 {
			if l.Vector, err = (ranked{x}).Vector(hit); err != nil {
				return nil, err
			}
		}
	}
	return list, nil
}

// readSortKey reads only what the rank of a hit may depend on.
func (x *searcher) readSortKey(l *rank.Candidate) error {
	t, err := x.text(l.Number)
	if err != nil {
		return err
	}
	l.ID, l.Index = string(t.DocumentID), t.Index
	if score, ok := x.textScores.of(l.Number); ok {
		l.Text = &score
	}
	if x.q.Mode != snippet.Hybrid {
		return nil
	}
	begins, err := x.beginsNamedSection(l.Number, t)
	if begins {
		l.Traits |= rank.BeginsNamedSection
	}
	return err
}

// placeAll corrects the indexes of hits in the same document. Its snippets may have moved since their texts were
// written. A search that prefers a time has several lists, so it corrects the indexes of all hits.
func (x *searcher) placeAll(sides ...[]rank.Candidate) error {
	first, several := map[string]uint64{}, map[string]bool{}
	for _, side := range sides {
		for _, l := range side {
			if number, seen := first[l.ID]; !seen {
				first[l.ID] = l.Number
			} else if number != l.Number {
				several[l.ID] = true
			}
		}
	}
	for _, side := range sides {
		for i := range side {
			l := &side[i]
			if l.Hit != nil || !several[l.ID] && !x.q.PrefersTime() {
				continue
			}
			d, err := x.documentByID(l.ID)
			if err != nil {
				return err
			}
			if l.Index, err = x.place(d, l.Number, l.Index); err != nil {
				return err
			}
		}
	}
	return nil
}
