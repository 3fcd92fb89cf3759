package bench

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// SearchVectors measures searches by vector: among the snippets of one owner, and among all. The results are
// compared with a full scan.
type SearchVectors struct {
	Search
	// Owners are groups of owners with as many vectors each.
	Owners []OwnerGroup
	// Dimension is the length of a vector, Snippets how many a document has.
	Dimension, Snippets int
	// Changes is the share of the documents that is deleted, and the share that gets new vectors, before all is
	// measured again. At most a half; 0: none.
	Changes float64
	// Approximate allows searches that may miss some of the nearest.
	Approximate bool
}

// OwnerGroup are Owners owners of Vectors vectors.
type OwnerGroup struct{ Owners, Vectors int }

const (
	// checkedSearches is how many searches of each kind are compared with a full scan. One scan of 100,000
	// vectors takes some 30 ms.
	checkedSearches = 50
	// vectorTextBytes is the text that comes with each vector: a sentence.
	vectorTextBytes = 80
)

// vectorOwner is an owner with its documents: those from first on.
type vectorOwner struct {
	wire.Owner
	group   int
	first   int64
	vectors int
}

// vectorRun is the state of a run.
type vectorRun struct {
	*searchRun
	plan    SearchVectors
	space   *vectorSpace
	owners  []vectorOwner
	docs    int64
	changed bool // deletions and updates are done
}

// Run writes the vectors and searches them.
func (s SearchVectors) Run(ctx context.Context, env *Env) (*SearchResult, error) {
	base, err := s.start(ctx, env, &wire.CollectionInput{Dimension: &s.Dimension})
	if err != nil {
		return nil, err
	}
	defer base.close(ctx)
	r := &vectorRun{searchRun: base, plan: s, space: newVectorSpace(s.Seed, s.Dimension)}
	for group, g := range s.Owners {
		for range g.Owners {
			owner := wire.Owner{Type: "bench", ID: fmt.Sprintf("owner-%04d", len(r.owners))}
			r.owners = append(r.owners, vectorOwner{owner, group, r.docs, g.Vectors})
			r.docs += int64((g.Vectors + s.Snippets - 1) / s.Snippets)
		}
	}
	if err := r.put(ctx, "import"); err != nil {
		return nil, err
	}
	r.measure(ctx, "import")
	if s.Changes == 0 {
		return r.finish()
	}
	if err := r.delete(ctx); err != nil {
		return nil, err
	}
	r.changed = true
	if err := r.put(ctx, "update"); err != nil {
		return nil, err
	}
	r.measure(ctx, "delete and update")
	return r.finish()
}

// changeKind says whether the benchmark keeps, deletes or updates a document.
type changeKind int

const (
	kept changeKind = iota
	deleted
	updated
)

func (r *vectorRun) changeKind(doc int64) changeKind {
	switch lot := rand.New(rand.NewPCG(r.Seed, uint64(doc))).Float64(); {
	case lot < r.plan.Changes:
		return deleted
	case lot < 2*r.plan.Changes:
		return updated
	default:
		return kept
	}
}

// owner returns whose document it is.
func (r *vectorRun) owner(doc int64) *vectorOwner {
	i, found := slices.BinarySearchFunc(r.owners, doc,
		func(o vectorOwner, doc int64) int { return cmp.Compare(o.first, doc) })
	if !found {
		i--
	}
	return &r.owners[i]
}

// size is how many snippets a document has now.
func (r *vectorRun) size(doc int64) int {
	if r.changed && r.changeKind(doc) == deleted {
		return 0
	}
	o := r.owner(doc)
	return min(r.plan.Snippets, o.vectors-int(doc-o.first)*r.plan.Snippets)
}

// vector is that of a snippet as it is now.
func (r *vectorRun) vector(into []float32, doc int64, index int) {
	version := uint64(0)
	if r.changed && r.changeKind(doc) == updated {
		version = 1
	}
	r.space.vector(into, version<<60|uint64(doc)<<20|uint64(index))
}

func (r *vectorRun) id(doc int64) string { return fmt.Sprintf("doc-%08d", doc) }

// put writes all documents, or those that the changes update.
func (r *vectorRun) put(ctx context.Context, what string) error {
	var next atomic.Int64
	return r.importAll(ctx, what, func() *wire.DocumentInput {
		doc := next.Add(1) - 1
		for r.changed && doc < r.docs && r.changeKind(doc) != updated {
			doc = next.Add(1) - 1
		}
		if doc >= r.docs {
			return nil
		}
		in := &wire.DocumentInput{ID: r.id(doc), Owner: &r.owner(doc).Owner}
		for i := range r.size(doc) {
			v := make(wire.Floats, r.plan.Dimension)
			r.vector(v, doc, i)
			in.Snippets = append(in.Snippets,
				wire.SnippetInput{Content: Text(r.Seed, doc, i, vectorTextBytes), Vector: v, Model: modelName})
		}
		return in
	})
}

// delete deletes what the changes delete.
func (r *vectorRun) delete(ctx context.Context) error {
	var next atomic.Int64
	return r.write(ctx, "delete", func(ctx context.Context, count *atomic.Int64) error {
		for ctx.Err() == nil {
			var ops []wire.Operation
			snippets := 0
			for len(ops) < snippet.MaxBatch/2 {
				doc := next.Add(1) - 1
				if doc >= r.docs {
					break
				}
				if r.changeKind(doc) == deleted {
					ops = append(ops, wire.Operation{Op: wire.OpDeleteDoc, ID: r.id(doc)})
					snippets += r.size(doc)
				}
			}
			if len(ops) == 0 {
				return nil
			}
			if _, _, err := r.session.Batch(ctx, r.collection, ops); err != nil {
				return err
			}
			count.Add(int64(snippets))
		}
		return ctx.Err()
	})
}

// everybody is the group of searches without an owner.
const everybody = -1

// measure searches all, and the owners of each group.
func (r *vectorRun) measure(ctx context.Context, after string) {
	queries := map[int][]*vectorQuery{}
	var all []*vectorQuery
	for group := everybody; group < len(r.plan.Owners); group++ {
		for n := range checkedSearches {
			queries[group] = append(queries[group], r.query(group, n))
		}
		all = append(all, queries[group]...)
	}
	r.env.say("comparing %d searches with a full scan", len(all))
	sizes := r.findNearest(all)
	for group := everybody; group < len(r.plan.Owners) && ctx.Err() == nil; group++ {
		kind := SearchSummary{After: after, What: "all", Snippets: sizes[everybody]}
		if group != everybody {
			g := r.plan.Owners[group]
			kind.What = fmt.Sprintf("an owner of %d", g.Vectors)
			kind.Snippets = sizes[group] / int64(g.Owners)
		}
		recall := r.recall(ctx, kind.What, queries[group])
		kind.Recall = &recall
		r.repeat(ctx, kind, func(n int64) wire.SearchInput {
			return queries[group][n%checkedSearches].input()
		}, func(*wire.SearchResult) {})
	}
}

// vectorQuery is a query with its ground truth, the exact nearest vectors.
type vectorQuery struct {
	vector []float32
	owner  *vectorOwner // nil for all
	// best are the similarities of the nearest, the most similar first.
	best        []float32
	approximate bool
}

// query generates query number n of a group. Its vector has the same distribution as the stored vectors.
func (r *vectorRun) query(group, n int) *vectorQuery {
	q := &vectorQuery{vector: make([]float32, r.plan.Dimension), approximate: r.plan.Approximate}
	r.space.vector(q.vector, 1<<63|uint64(group+1)<<32|uint64(n))
	if group != everybody {
		first := slices.IndexFunc(r.owners, func(o vectorOwner) bool { return o.group == group })
		q.owner = &r.owners[first+n%r.plan.Owners[group].Owners]
	}
	return q
}

func (q *vectorQuery) input() wire.SearchInput {
	in := wire.SearchInput{Vector: q.vector, Approximate: q.approximate}
	if q.owner != nil {
		in.Owners = &wire.Only[wire.Owner]{q.owner.Owner}
	}
	return in
}

// add offers a similarity to the best.
func (q *vectorQuery) add(similarity float32) {
	if len(q.best) == hitsWanted {
		if similarity <= q.best[hitsWanted-1] {
			return
		}
		q.best = q.best[:hitsWanted-1]
	}
	at, _ := slices.BinarySearchFunc(q.best, similarity, func(a, b float32) int { return cmp.Compare(b, a) })
	q.best = slices.Insert(q.best, at, similarity)
}

// findNearest computes the ground truth by comparing the queries with all vectors, each of which is generated once.
func (r *vectorRun) findNearest(queries []*vectorQuery) map[int]int64 {
	var (
		next  atomic.Int64
		wait  sync.WaitGroup
		mu    sync.Mutex
		sizes = map[int]int64{}
	)
	for range runtime.GOMAXPROCS(0) {
		wait.Go(func() {
			mine := make([]vectorQuery, len(queries))
			for i, q := range queries {
				mine[i] = vectorQuery{vector: q.vector, owner: q.owner}
			}
			v := make([]float32, r.plan.Dimension)
			counts := map[int]int64{}
			for doc := next.Add(1) - 1; doc < r.docs; doc = next.Add(1) - 1 {
				owner, size := r.owner(doc), r.size(doc)
				counts[owner.group] += int64(size)
				counts[everybody] += int64(size)
				for index := range size {
					r.vector(v, doc, index)
					for i := range mine {
						if q := &mine[i]; q.owner == nil || q.owner == owner {
							q.add(dot(q.vector, v))
						}
					}
				}
			}
			mu.Lock()
			defer mu.Unlock()
			for i, q := range queries {
				for _, similarity := range mine[i].best {
					q.add(similarity)
				}
			}
			for group, n := range counts {
				sizes[group] += n
			}
		})
	}
	wait.Wait()
	return sizes
}

// recall runs each query once, and returns the share of the true nearest vectors that were found.
func (r *vectorRun) recall(ctx context.Context, what string, queries []*vectorQuery) float64 {
	r.env.say("%s: checking %d searches", what, len(queries))
	var found, wanted int
	for _, q := range queries {
		wanted += len(q.best)
		if got := r.ask(ctx, what, q.input(), NewRecorder()); got != nil {
			right, err := r.check(q, got)
			found += right
			if err != nil {
				r.failures.add(what, err)
			}
		}
	}
	return float64(found) / float64(max(wanted, 1))
}

// rounding is how much two sums of the same products may differ.
const rounding = 1e-5

// check returns how many hits are among the nearest. The error says what can't be right: hits that are not
// there, another similarity than that of the two vectors, or an "exact" answer that misses something.
func (r *vectorRun) check(q *vectorQuery, got *wire.SearchResult) (right int, err error) {
	seen := map[string]bool{}
	v := make([]float32, r.plan.Dimension)
	for _, hit := range got.Hits {
		name := fmt.Sprintf("%s/%d", hit.ID, hit.Index)
		var doc int64
		if _, err := fmt.Sscanf(hit.ID, "doc-%d", &doc); err != nil || doc < 0 || doc >= r.docs ||
			hit.Index >= r.size(doc) || q.owner != nil && r.owner(doc) != q.owner || seen[name] {
			return right, fmt.Errorf("%w: the hit %s is deleted, of another owner, or there twice", errWrong, name)
		}
		seen[name] = true
		r.vector(v, doc, hit.Index)
		similarity := dot(q.vector, v)
		if hit.Similarity == nil || math.Abs(*hit.Similarity-float64(similarity)) > rounding {
			return right, fmt.Errorf("%w: the hit %s has another similarity than %v", errWrong, name, similarity)
		}
		if similarity >= q.best[len(q.best)-1]-rounding {
			right++
		}
	}
	if got.Exact && right < len(q.best) {
		return right, fmt.Errorf("%w: %d of the nearest %d were found, and it says that it is exact",
			errWrong, right, len(q.best))
	}
	return right, nil
}

// dot is the scalar product; of unit vectors, the cosine.
func dot(a, b []float32) float32 {
	b = b[:len(a)]
	var s0, s1, s2, s3 float32
	i := 0
	for ; i+4 <= len(a); i += 4 {
		s0 += a[i] * b[i]
		s1 += a[i+1] * b[i+1]
		s2 += a[i+2] * b[i+2]
		s3 += a[i+3] * b[i+3]
	}
	for ; i < len(a); i++ {
		s0 += a[i] * b[i]
	}
	return s0 + s1 + s2 + s3
}

// vectorSpace makes vectors that lie as those of texts do: in groups, which are
// the topics, and nearer to each other the more they have in common.
type vectorSpace struct {
	seed   uint64
	topics [][]float32 // unit vectors
}

// The shape of the vectors. The nearest ones of 100,000 have cosines of about 0.6
// to 0.8, two of different topics about 0.
const (
	vectorTopics = 500
	sideTopics   = 3
	ownShare     = 0.6
)

func newVectorSpace(seed uint64, dimension int) *vectorSpace {
	s := &vectorSpace{seed: seed}
	for topic := range vectorTopics {
		v := make([]float32, dimension)
		noise(v, rand.NewPCG(seed, ^uint64(topic)), 1)
		unit(v)
		s.topics = append(s.topics, v)
	}
	return s
}

// vector makes the one with that number: a topic, a little of some others, and
// something of its own.
func (s *vectorSpace) vector(into []float32, number uint64) {
	source := rand.NewPCG(s.seed, number)
	r := rand.New(source)
	main := s.topics[r.IntN(vectorTopics)]
	// The values of a random unit vector have this size.
	noise(into, source, ownShare*math.Sqrt(3/float64(len(into))))
	for i, x := range main {
		into[i] += x
	}
	for range sideTopics {
		side, weight := s.topics[r.IntN(vectorTopics)], 0.5*r.Float32()
		for i, x := range side {
			into[i] += weight * x
		}
	}
	unit(into)
}

// noise fills a vector with random values from -size to size.
func noise(into []float32, source *rand.PCG, size float64) {
	scale := float32(size / (1 << 15))
	var bits uint64
	for i := range into {
		if i%4 == 0 {
			bits = source.Uint64()
		}
		into[i] = scale * float32(int16(bits))
		bits >>= 16
	}
}

func unit(v []float32) {
	length := float32(math.Sqrt(float64(dot(v, v))))
	for i := range v {
		v[i] /= length
	}
}
