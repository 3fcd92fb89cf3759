package node

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/text"
)

// coder encodes or decodes the searches between shards. Most searches ask another shard, and JSON would take several
// times as long. Each method takes a value and returns it, or the one that was read. So one list of the fields serves
// for both directions.
type coder struct {
	b       []byte
	reading bool
	err     error
}

var errCutOff = errors.New("a message of another shard's node is cut off")

// end returns the error of a decoder. Everything must have been read.
func (c *coder) end() error {
	if c.err == nil && len(c.b) > 0 {
		return errors.New("a message of another shard's node is too long")
	}
	return c.err
}

func (c *coder) fail(err error) {
	c.b, c.err = nil, err
}

func (c *coder) number(n uint64) uint64 {
	if !c.reading {
		c.b = binary.AppendUvarint(c.b, n)
		return n
	}
	n, size := binary.Uvarint(c.b)
	if size <= 0 {
		if c.err == nil {
			c.fail(errCutOff)
		}
		return 0
	}
	c.b = c.b[size:]
	return n
}

func (c *coder) int(n int) int       { return int(c.number(uint64(n))) }
func (c *coder) int64(n int64) int64 { return int64(c.number(uint64(n))) }

// count is number for things that take at least a byte each.
func (c *coder) count(n int) int {
	all := c.number(uint64(n))
	if c.reading && all > uint64(len(c.b)) {
		c.fail(errCutOff)
		return 0
	}
	return int(all)
}

// bytes returns a part of the message if it reads.
func (c *coder) bytes(v []byte) []byte {
	n := c.count(len(v))
	if !c.reading {
		c.b = append(c.b, v...)
		return v
	}
	if n == 0 {
		return nil
	}
	v, c.b = c.b[:n:n], c.b[n:]
	return v
}

func str[T ~string](c *coder, v T) T {
	if c.reading {
		return T(c.bytes(nil))
	}
	c.number(uint64(len(v)))
	c.b = append(c.b, v...)
	return v
}

func (c *coder) flag(v bool) bool {
	n := uint64(0)
	if v {
		n = 1
	}
	return c.number(n) != 0
}

func (c *coder) float(v float64) float64 { return math.Float64frombits(c.number(math.Float64bits(v))) }

func optional[T any](c *coder, v *T, value func(T) T) *T {
	if !c.flag(v != nil) {
		return nil
	}
	if c.reading {
		return new(value(*new(T)))
	}
	value(*v)
	return v
}

// optionalOf is optional for structs.
func optionalOf[T any](c *coder, v *T, one func(*T)) *T {
	if !c.flag(v != nil) {
		return nil
	}
	in := new(T)
	if !c.reading {
		*in = *v // others may read it
	}
	one(in)
	return in
}

func list[T any](c *coder, all []T, one func(*T)) []T {
	n := c.count(len(all))
	if c.reading && n > 0 {
		all = make([]T, n)
	}
	for i := range all {
		if c.reading {
			one(&all[i])
			continue
		}
		v := all[i] // others may read the list
		one(&v)
	}
	return all
}

// json is for what is rarely there.
func (c *coder) json(v any, there bool) (found bool) {
	var raw []byte
	if there {
		if raw, c.err = json.Marshal(v); c.err != nil {
			return false
		}
	}
	if raw = c.bytes(raw); c.reading && len(raw) > 0 {
		if err := json.Unmarshal(raw, v); err != nil {
			c.fail(err)
		}
	}
	return len(raw) > 0
}

func (c *coder) step(s *searchStep) {
	s.ID = c.number(s.ID)
	s.Consistency.Level = str(c, s.Consistency.Level)
	s.Consistency.MaxStaleness = time.Duration(c.int64(int64(s.Consistency.MaxStaleness)))
	s.Consistency.MinIndex = c.number(s.Consistency.MinIndex)
	s.Collection = str(c, s.Collection)
	s.Call = str(c, s.Call)
	c.search(&s.Search)
	s.Match = c.int(s.Match)
	s.Near = c.int(s.Near)
	s.All = optionalOf(c, s.All, c.counts)
	s.Hits = list(c, s.Hits, func(hit *rank.Scored) {
		hit.Number = c.number(hit.Number)
		hit.Score = c.float(hit.Score)
	})
}

func (c *coder) search(q *snippet.Search) {
	q.Mode = str(c, q.Mode)
	q.Text = str(c, q.Text)
	q.Syntax = str(c, q.Syntax)
	q.Vector = c.bytes(q.Vector)
	q.Owners = list(c, q.Owners, c.owner)
	filter := q.Filter
	if filter == nil {
		filter = new(snippet.Filter)
	}
	if c.json(filter, q.Filter != nil) {
		q.Filter = filter
	}
	q.IDs = list(c, q.IDs, func(id *string) { *id = str(c, *id) })
	q.UpdatedSince = optional(c, q.UpdatedSince, c.int64)
	q.UpdatedBefore = optional(c, q.UpdatedBefore, c.int64)
	q.NowMs = c.int64(q.NowMs)
	q.Limit = c.int(q.Limit)
	q.Offset = c.int(q.Offset)
	q.Fusion = str(c, q.Fusion)
	q.Alpha = optional(c, q.Alpha, c.float)
	q.MinSimilarity = optional(c, q.MinSimilarity, c.float)
	q.Diversity = c.float(q.Diversity)
	q.OneADocument = c.flag(q.OneADocument)
	q.Approximate = c.flag(q.Approximate)
	q.Exact = c.flag(q.Exact)
	q.WithEmbeddings = c.flag(q.WithEmbeddings)
	q.Highlight = c.flag(q.Highlight)
}

func (c *coder) owner(o *snippet.Owner) {
	o.Type = str(c, o.Type)
	o.ID = str(c, o.ID)
}

func (c *coder) answer(a *searchAnswer) {
	a.ID = c.number(a.ID)
	a.Moment = optionalOf(c, a.Moment, c.moment)
	a.Found = c.flag(a.Found)
	a.Result.Exact = c.flag(a.Result.Exact)
	a.Result.Unembedded = c.number(a.Result.Unembedded)
	a.Result.Warning = str(c, a.Result.Warning)
	a.Result.Hits = list(c, a.Result.Hits, c.hit)
	a.Counts = optionalOf(c, a.Counts, c.counts)
	a.Lists = optionalOf(c, a.Lists, c.lists)
	wrong := a.Wrong
	if wrong == nil {
		wrong = new(searchError)
	}
	if c.json(wrong, a.Wrong != nil) {
		a.Wrong = wrong
	}
}

func (c *coder) counts(n *rank.Counts) {
	n.Snippets = c.int64(n.Snippets)
	n.Embedded = c.int64(n.Embedded)
	n.Text = optionalOf(c, n.Text, c.words)
}

func (c *coder) words(n *text.Counts) {
	n.Snippets = c.number(n.Snippets)
	n.Tokens = c.number(n.Tokens)
	names := list(c, slices.Collect(maps.Keys(n.DocFreq)), func(name *string) { *name = str(c, *name) })
	having := make(map[string]int, len(names))
	for _, name := range names {
		having[name] = c.int(n.DocFreq[name])
	}
	n.DocFreq = having
}

func (c *coder) moment(m *shards.ReadPosition) {
	m.Index = c.number(m.Index)
	m.Slots = c.bytes(m.Slots)
	m.Leaving = c.bytes(m.Leaving)
	m.Arriving = c.bytes(m.Arriving)
	var joints []byte
	if !c.reading {
		joints, c.err = proto.Marshal(m.Txns)
	}
	if joints = c.bytes(joints); c.reading && len(joints) > 0 {
		m.Txns = new(command.TxnState)
		if err := proto.Unmarshal(joints, m.Txns); err != nil {
			c.fail(err)
		}
	}
}

func (c *coder) lists(l *rank.Lists) {
	l.Near = list(c, l.Near, c.listed)
	l.Match = list(c, l.Match, c.listed)
	l.Snippets = c.int64(l.Snippets)
	l.Embedded = c.int64(l.Embedded)
	l.Highest = c.float(l.Highest)
	l.Perfect = c.float(l.Perfect)
	l.Exact = c.flag(l.Exact)
	l.Warning = str(c, l.Warning)
}

func (c *coder) listed(l *rank.Listed) {
	l.Number = c.number(l.Number)
	l.ID = str(c, l.ID)
	l.Index = c.int(l.Index)
	l.Score = c.float(l.Score)
	l.Text = optional(c, l.Text, c.float)
	l.Similarity = optional(c, l.Similarity, c.float)
	l.Vector = c.bytes(l.Vector)
	l.Hit = optionalOf(c, l.Hit, c.hit)
}

func (c *coder) hit(h *snippet.Hit) {
	d := &h.Document
	d.ID = str(c, d.ID)
	c.owner(&d.Owner)
	d.Ordinal = c.number(d.Ordinal)
	d.Title = str(c, d.Title)
	d.Metadata = c.bytes(d.Metadata)
	d.CreatedMs = c.int64(d.CreatedMs)
	d.UpdatedMs = c.int64(d.UpdatedMs)
	d.ExpiresMs = c.int64(d.ExpiresMs)
	d.Revision = c.number(d.Revision)
	d.SnippetCount = c.int(d.SnippetCount)
	d.EmbeddedCount = c.int(d.EmbeddedCount)
	d.Moved = c.flag(d.Moved)
	d.SnippetsSum.Hi = c.number(d.SnippetsSum.Hi)
	d.SnippetsSum.Lo = c.number(d.SnippetsSum.Lo)
	h.Index = c.int(h.Index)
	h.Content = str(c, h.Content)
	h.Vector = c.bytes(h.Vector)
	h.Score = c.float(h.Score)
	h.Similarity = optional(c, h.Similarity, c.float)
	h.TextScore = optional(c, h.TextScore, c.float)
	h.TitleMatched = c.flag(h.TitleMatched)
	h.Highlights = list(c, h.Highlights, func(s *string) { *s = str(c, *s) })
}
