package rank

import (
	"math"

	"github.com/snipdb/snipdb/storage/search/internal/scoresort"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Scored is a snippet with a score. Higher is better.
type Scored struct {
	Number uint64
	Score  float64
	// List is for the caller: the list that the snippet is from.
	List int32
}

// compare sorts the best first, and hits with equal scores by number, which is by age.
func compare(a, b Scored) int {
	switch {
	case worse(&b, &a):
		return -1
	case worse(&a, &b):
		return 1
	}
	return 0
}

// sortHits sorts hits by compare.
func sortHits(hits []Scored) {
	scoresort.Sort(hits, func(hit Scored) float64 { return hit.Score }, compare)
}

// worse reports whether a ranks below b.
func worse(a, b *Scored) bool {
	return a.Score < b.Score || a.Score == b.Score && a.Number > b.Number
}

// MaxTied is how many hits with equal scores are sorted by document id. For a common word in
// short texts there may be a million, and reading their ids would take seconds.
const MaxTied = 1000

// Top keeps the best of any number of hits.
type Top struct {
	want int
	// hits becomes a heap as soon as it has want elements. The worst is the first.
	hits []Scored
	// tied are the hits that didn't fit, but have the score of the worst. At most MaxTied+1 are kept, which is enough
	// to tell that there are too many.
	tied []Scored
}

// NewTop keeps the best want hits, at least one.
func NewTop(want int) *Top { return &Top{want: want, hits: make([]Scored, 0, min(want, 128))} }

// Floor returns the score below which hits are no longer kept.
func (t *Top) Floor() float64 {
	if len(t.hits) < t.want {
		return math.Inf(-1)
	}
	return t.hits[0].Score
}

// Add offers a hit.
func (t *Top) Add(hit Scored) {
	switch {
	case len(t.hits) < t.want:
		t.hits = append(t.hits, hit)
		if len(t.hits) == t.want {
			for i := t.want/2 - 1; i >= 0; i-- { // heapify
				t.sink(i)
			}
		}
	case worse(&t.hits[0], &hit):
		dropped := t.hits[0]
		t.hits[0] = hit
		t.sink(0)
		if dropped.Score < t.hits[0].Score {
			t.tied = t.tied[:0] // the floor has risen above them
		} else {
			t.tie(dropped)
		}
	case hit.Score == t.hits[0].Score:
		t.tie(hit)
	}
}

func (t *Top) tie(hit Scored) {
	if len(t.tied) <= MaxTied {
		t.tied = append(t.tied, hit)
	}
}

// sink moves a hit down to its position in the heap.
func (t *Top) sink(at int) {
	hit := t.hits[at]
	for {
		child := 2*at + 1
		if child+1 < len(t.hits) && worse(&t.hits[child+1], &t.hits[child]) {
			child++
		}
		if child >= len(t.hits) || worse(&hit, &t.hits[child]) {
			break
		}
		t.hits[at] = t.hits[child]
		at = child
	}
	t.hits[at] = hit
}

// Best returns the hits that were kept, the best first, and those with equal scores by
// number. Nothing may be added afterwards.
func (t *Top) Best() []Scored {
	sortHits(t.hits)
	return t.hits
}

// WithTied is Best with the hits that didn't fit and have the same score as the last. If these
// are more than MaxTied, they are left out, and cut is true.
func (t *Top) WithTied() (best []Scored, cut bool) {
	if len(t.tied) > MaxTied {
		return t.Best(), true
	}
	t.hits = append(t.hits, t.tied...)
	return t.Best(), false
}

// Tied is the number of hits at the head of a sorted list that have equal scores.
func Tied(hits []Scored) int {
	n := 1
	for n < len(hits) && hits[n].Score == hits[0].Score {
		n++
	}
	return n
}

// Side is one of the two lists for Fuse.
type Side struct {
	// Best are the hits of the list, best first.
	Best []Scored
	// Score returns the score of any snippet, or false if it has none.
	Score func(number uint64) (float64, bool)
	// Margin says how far a score stands out from the end of the list, for the relative fusion. It is 0 for scores at
	// or below the end.
	Margin func(score float64) float64
	// Trust is the weight of the list in the relative fusion, which depends on the query.
	Trust float64
	// Points, unless it is nil, gets what the list has added to the fused score of each snippet, before any scaling.
	Points map[uint64]float64
}

// award adds points to a fused score.
func (s *Side) award(hit *Scored, points float64) {
	hit.Score += float64(points) // the conversion prevents a fused multiply-add, which rounds differently
	if s.Points != nil {
		s.Points[hit.Number] = points
	}
}

// textWeight is the factor of the text's trust. Between 0.6 and 1, the quality of the ranking hardly differs.
const textWeight = 0.75

// weighText sets the margin and the trust of the text results. floor is the score at the end of the list, highest is
// the upper bound of BM25 for the query, and snippets is the number of searched snippets.
//
// The trust is the geometric mean of two signals. best/highest says how much of the query the best text contains; it is
// low for a paraphrase, which shares only common words. And a BM25 score is a log-odds ratio, so best/ln(snippets) says
// whether the score is enough to single out one snippet.
func (s *Side) weighText(floor, highest float64, snippets int64) {
	s.Margin = func(score float64) float64 { return max(score-floor, 0) }
	if len(s.Best) > 0 {
		s.Trust = textWeight * s.Margin(s.Best[0].Score) / math.Sqrt(highest*highestIDF(snippets))
	}
}

// maxVectorMargin limits the margin of a vector, so that an exact match doesn't take all the weight.
const maxVectorMargin = 2

// weighVector sets the margin and the trust of the vector results. distance converts a score to a distance from the
// query, and embedded is the share of the searched snippets that have a vector.
//
// The margin of a hit is how much farther the last hit is, relative to the hit's own distance. So a step towards the
// query counts more the nearer a hit already is, and it matters little whether a model's cosines are all high. The
// trust is the margin of the best hit: if a model knows little about a query, the nearest vectors are all about equally
// far.
func (s *Side) weighVector(distance func(score float64) float64, embedded float64) {
	if len(s.Best) == 0 {
		s.Margin = func(float64) float64 { return 0 }
		return
	}
	nearest := distance(s.Best[0].Score)
	last := distance(s.Best[len(s.Best)-1].Score)
	// A margin is divided by the hit's distance, which is 0 for an exact match. So all divisors are raised by the same
	// amount, until the best hit's margin is at most maxVectorMargin. least is the divisor of that hit.
	least := max(nearest, (last-nearest)/maxVectorMargin)
	s.Margin = func(score float64) float64 {
		// An approximate search may have missed a vector that is nearer than its best.
		if d := max(distance(score), nearest); d < last {
			return (last - d) / (d - nearest + least)
		}
		return 0
	}
	// When only some snippets have a vector, their shares are larger than they would be among all. Compensate.
	s.Trust = s.Margin(s.Best[0].Score) * embedded
}

// Some models, such as e5, have an anisotropic embedding space: all cosines are high, and even a paraphrase keeps a
// distance of 0.1 from the query. Ratios of distances then understate how far the best hit stands out, and the text
// gets too much weight. Clients don't say which model made their vectors, so this is inferred from the list: with
// other models of many dimensions, its last hit is at least usualLastDistance away.
//
// If the best hit's margin is below clearMargin, the model knows little about the query, and more trust does harm.
const (
	clearMargin             = 0.25
	usualLastDistance       = 0.5
	maxAnisotropy           = 2.5
	minAnisotropicDimension = 64
)

// anisotropy returns the factor for the trust of the vector results, given the margin of their best hit and the
// distance of their last. It applies in full from twice clearMargin.
func anisotropy(margin, last float64, dimension int) float64 {
	if dimension < minAnisotropicDimension || last <= 0 {
		return 1
	}
	full := min(max(usualLastDistance/last, 1), maxAnisotropy)
	return 1 + float64((full-1)*min(max(float64(margin/clearMargin)-1, 0), 1))
}

// rankConstant is the constant of reciprocal rank fusion in its paper, in Elasticsearch and in
// Milvus.
const rankConstant = 60

// Fuse combines the scores of two lists, for every snippet in one of them. weight is the weight of
// the second list, 0 to 1.
//
//	rrf       the sum of weight·2/(60 + rank), for the lists that have the snippet
//	relative  see relative
//	dbsf      the sum of weight·(score − mean + 3σ)/(6σ), within 0 and 1
func Fuse(how snippet.Fusion, text, vector Side, weight float64) []Scored {
	// The candidates are the union of both lists. at has their indexes in fused.
	fused := make([]Scored, 0, len(text.Best)+len(vector.Best))
	at := make(map[uint64]int, cap(fused))
	for _, side := range []Side{text, vector} {
		for _, hit := range side.Best {
			if _, ok := at[hit.Number]; !ok {
				at[hit.Number] = len(fused)
				fused = append(fused, Scored{Number: hit.Number})
			}
		}
	}
	switch how {
	case snippet.RRF:
		for i, side := range []Side{text, vector} {
			for rank, hit := range side.Best {
				side.award(&fused[at[hit.Number]], 2*part(weight, i)/float64(rankConstant+rank+1))
			}
		}
	case snippet.DBSF:
		for i, side := range []Side{text, vector} {
			normal := deviation(side.Best)
			for j := range fused {
				if score, ok := side.Score(fused[j].Number); ok {
					side.award(&fused[j], part(weight, i)*normal(score))
				}
			}
		}
	default:
		relative(fused, text, vector, weight)
	}
	sortHits(fused)
	return fused
}

// part returns the weight of the first or second list.
func part(weight float64, list int) float64 {
	if list == 0 {
		return 1 - weight
	}
	return weight
}

// relative sets the scores of hits to
//
//	(1 − weight)·trust·share + weight·trust·share
//
// of the text and the vector, divided by the highest result. The shares of a list's hits sum to one, in proportion to
// the squares of their margins. So a few hits that stand out get large shares, and hits that are all alike get
// small ones. A snippet without a vector is assumed to have the same share by vector as by text.
func relative(hits []Scored, text, vector Side, weight float64) {
	byText, byVector := text.shares(), vector.shares()
	for i := range hits {
		textShare, _ := byText(hits[i].Number)
		vectorShare, embedded := byVector(hits[i].Number)
		if !embedded { // so that a new note is found before it is embedded
			vectorShare = textShare
		}
		text.award(&hits[i], (1-weight)*text.Trust*textShare)
		vector.award(&hits[i], weight*vector.Trust*vectorShare)
	}
	scaleToOne(hits)
}

// shares returns a function that returns the share of a snippet, or false if it has no score.
func (s *Side) shares() func(number uint64) (float64, bool) {
	sum := 0.0
	for _, hit := range s.Best {
		margin := s.Margin(hit.Score)
		sum += float64(margin * margin)
	}
	// The function doesn't refer to s, which would move the Side to the heap.
	scoreOf := s.Score
	marginOf := s.Margin
	return func(number uint64) (float64, bool) {
		score, ok := scoreOf(number)
		if !ok || sum == 0 { // the sum is 0 if no hit stands out from the last
			return 0, ok
		}
		margin := marginOf(score)
		return margin * margin / sum, true
	}
}

// deviation returns a function that scales scores to 0 to 1: three standard deviations below and above the mean.
func deviation(list []Scored) func(float64) float64 {
	if len(list) == 0 {
		return func(float64) float64 { return 0 }
	}
	var mean, variance float64
	for _, hit := range list {
		mean += hit.Score
	}
	mean /= float64(len(list))
	for _, hit := range list {
		variance += float64((hit.Score - mean) * (hit.Score - mean))
	}
	width := 6 * math.Sqrt(variance/float64(len(list)))
	return func(score float64) float64 {
		if width == 0 { // all scores are equal
			return 0.5
		}
		return min(max((score-mean)/width+0.5, 0), 1)
	}
}

// Diversify sorts hits by maximal marginal relevance. The next hit is always the one with the
// highest value of
//
//	(1 − diversity)·relevance − diversity·(similarity to the most similar previous hit)
//
// The similarity is the cosine of two vectors, or 0 if one is missing.
func Diversify(hits []Scored, vectors []snippet.Vector, relevance func(Scored) float64, diversity float64) []Scored {
	units := make([][]float64, len(hits))
	nearest := make([]float64, len(hits)) // each hit's highest similarity to a chosen one
	for i, v := range vectors {
		units[i] = unit(v)
		nearest[i] = math.Inf(-1)
	}
	taken := make([]bool, len(hits))
	var chosen []Scored
	for len(chosen) < len(hits) {
		best := -1
		bestWorth := math.Inf(-1)
		for i, hit := range hits {
			if taken[i] {
				continue
			}
			worth := float64((1 - diversity) * relevance(hit))
			if len(chosen) > 0 {
				worth -= float64(diversity * nearest[i])
			}
			if worth > bestWorth {
				best = i
				bestWorth = worth
			}
		}
		taken[best] = true
		chosen = append(chosen, hits[best])
		for i := range hits {
			if !taken[i] {
				nearest[i] = max(nearest[i], product(units[i], units[best]))
			}
		}
	}
	return chosen
}

// Relative returns a score as a share of the best one, for scores that aren't cosines.
func Relative(hits []Scored) func(Scored) float64 {
	if len(hits) == 0 {
		return func(Scored) float64 { return 0 }
	}
	low, high := hits[0].Score, hits[0].Score
	for _, hit := range hits {
		low, high = min(low, hit.Score), max(high, hit.Score)
	}
	if low > 0 { // scores of texts and of combined lists start at 0
		low = 0
	}
	return func(hit Scored) float64 {
		if high == low {
			return 1
		}
		return (hit.Score - low) / (high - low)
	}
}

// unit returns the values of a vector, scaled to unit length.
func unit(v snippet.Vector) []float64 {
	values := make([]float64, v.Dimension())
	var square float64
	for i := range values {
		values[i] = float64(v.At(i))
		square += float64(values[i] * values[i])
	}
	length := math.Sqrt(square)
	for i := range values {
		values[i] /= length
	}
	return values
}

// product returns the dot product of two unit vectors, or 0 if one of them is missing.
func product(a, b []float64) float64 {
	if len(a) != len(b) {
		return 0
	}
	var sum float64
	for i := range a {
		sum += float64(a[i] * b[i])
	}
	return sum
}
