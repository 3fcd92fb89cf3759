package shards

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/text"
)

// This file is the positional format of the search RPC: the fields in a fixed order, without tags or a version. It is
// frozen, because released nodes accept exactly these bytes (testdata/search/*.positional). New fields go into the
// protobuf form only. The format can be removed once every supported neighbouring release has routeSearch.
//
//	integer, flag, float   a uvarint of the value's 64 bits
//	string, bytes          the length as a uvarint, then the bytes
//	list                   the length as a uvarint, then the elements
//	optional value         a flag, then the value if the flag is 1
//	filter, error          JSON as bytes; empty if there is none

// lastPositionalField has the highest field number that the positional format carries of each protobuf message in a
// request. Never change it.
var lastPositionalField = map[protoreflect.Name]protoreflect.FieldNumber{
	"Request": 7, "Query": 5, "Search": 21, "Owner": 2, "Counts": 3, "TextCounts": 3, "Term": 2, "Scored": 2,
}

// positionalValues are the values of enumerated options that the nodes with this format know. They would run a search
// with any other value as if it had one of these. Never change it.
var positionalValues = map[protoreflect.Name][]string{
	"consistency": {"local", "session", "bounded", "linearizable"},
	"mode":        {"text", "vector", "hybrid"},
	"syntax":      {"operators", "plain"},
	"fusion":      {"rrf", "dbsf", "relative"},
}

// positionalSteps are the names of the steps in this format.
var positionalSteps = []string{stepSearch: "search", stepCount: "count", stepList: "list", stepFetch: "show"}

// checkPositional returns an *unsupportedError if the protobuf form of a request sets anything that the positional
// format can't carry. It looks at the protobuf form, because that form has every option, including future ones.
func checkPositional(m protoreflect.Message) (err error) {
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		known, enumerated := positionalValues[field.Name()]
		switch {
		case field.Number() > lastPositionalField[m.Descriptor().Name()]:
			err = &unsupportedError{"the search option " + string(field.Name())}
		case enumerated && !slices.Contains(known, value.String()):
			err = &unsupportedError{fmt.Sprintf("the %s %q", field.Name(), value.String())}
		case field.Message() != nil && field.IsList():
			for i := 0; i < value.List().Len() && err == nil; i++ {
				err = checkPositional(value.List().Get(i).Message())
			}
		case field.Message() != nil:
			err = checkPositional(value.Message())
		}
		return err == nil
	})
	return err
}

// encodePositionalRequest returns an *unsupportedError if the format can't carry the whole request.
func encodePositionalRequest(r *searchRequest) ([]byte, error) {
	if int(r.Step) >= len(positionalSteps) {
		return nil, &unsupportedError{fmt.Sprintf("step %d of a search", r.Step)}
	}
	if err := checkPositional(requestToProto(r).ProtoReflect()); err != nil {
		return nil, err
	}
	c := &positionalCodec{b: make([]byte, 0, 512)}
	c.request(r)
	return c.b, c.err
}

func decodePositionalRequest(body []byte) (*searchRequest, error) {
	r, c := new(searchRequest), &positionalCodec{b: body, reading: true}
	c.request(r)
	if err := c.end(); err != nil {
		return nil, fmt.Errorf("shards: decode a search request: %w", err)
	}
	return r, nil
}

func encodePositionalResponse(r *searchResponse) ([]byte, error) {
	c := &positionalCodec{b: make([]byte, 0, 4096)}
	c.response(r)
	return c.b, c.err
}

func decodePositionalResponse(body []byte) (*searchResponse, error) {
	r, c := new(searchResponse), &positionalCodec{b: body, reading: true}
	c.response(r)
	if err := c.end(); err != nil {
		return nil, fmt.Errorf("shards: decode a search response: %w", err)
	}
	return r, nil
}

// positionalCodec either encodes or decodes. Each method takes a value and returns one: an encoder appends the argument
// and returns it, a decoder ignores the argument and returns what it reads. So a single list of the fields serves both
// directions.
type positionalCodec struct {
	b       []byte
	reading bool
	err     error
}

var errTruncated = errors.New("the message is truncated")

// end returns a decoder's error. Unread bytes are an error too.
func (c *positionalCodec) end() error {
	if c.err == nil && len(c.b) > 0 {
		return errors.New("the message has trailing bytes")
	}
	return c.err
}

func (c *positionalCodec) fail(err error) {
	c.b, c.err = nil, err
}

func (c *positionalCodec) number(n uint64) uint64 {
	if !c.reading {
		c.b = binary.AppendUvarint(c.b, n)
		return n
	}
	n, size := binary.Uvarint(c.b)
	if size <= 0 {
		if c.err == nil {
			c.fail(errTruncated)
		}
		return 0
	}
	c.b = c.b[size:]
	return n
}

func (c *positionalCodec) int(n int) int       { return int(c.number(uint64(n))) }
func (c *positionalCodec) int64(n int64) int64 { return int64(c.number(uint64(n))) }

// count codes the length of a list whose elements take at least a byte each. A decoder refuses a length that the rest
// of the message can't hold, so a damaged message can't cause a large allocation.
func (c *positionalCodec) count(n int) int {
	all := c.number(uint64(n))
	if c.reading && all > uint64(len(c.b)) {
		c.fail(errTruncated)
		return 0
	}
	return int(all)
}

// bytes codes a byte string. A decoder returns a slice of the message, without copying.
func (c *positionalCodec) bytes(v []byte) []byte {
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

func codeString[T ~string](c *positionalCodec, v T) T {
	if c.reading {
		return T(c.bytes(nil))
	}
	c.number(uint64(len(v)))
	c.b = append(c.b, v...)
	return v
}

func (c *positionalCodec) flag(v bool) bool {
	n := uint64(0)
	if v {
		n = 1
	}
	return c.number(n) != 0
}

func (c *positionalCodec) float(v float64) float64 {
	return math.Float64frombits(c.number(math.Float64bits(v)))
}

func codeOptional[T any](c *positionalCodec, v *T, value func(T) T) *T {
	if !c.flag(v != nil) {
		return nil
	}
	if c.reading {
		return new(value(*new(T)))
	}
	value(*v)
	return v
}

// codeOptionalStruct is like codeOptional, for a struct that one codes in place.
func codeOptionalStruct[T any](c *positionalCodec, v *T, one func(*T)) *T {
	if !c.flag(v != nil) {
		return nil
	}
	in := new(T)
	if !c.reading {
		*in = *v // one writes to its argument, and other goroutines may be reading *v
	}
	one(in)
	return in
}

func codeList[T any](c *positionalCodec, all []T, one func(*T)) []T {
	n := c.count(len(all))
	if c.reading && n > 0 {
		all = make([]T, n)
	}
	for i := range all {
		if c.reading {
			one(&all[i])
			continue
		}
		v := all[i] // a copy, as in codeOptionalStruct
		one(&v)
	}
	return all
}

// json codes a rarely present value as JSON, and reports whether the value is present.
func (c *positionalCodec) json(v any, present bool) (found bool) {
	var raw []byte
	if present {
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

func (c *positionalCodec) request(s *searchRequest) {
	var q searchQuery // after the first step, the format has a zero query
	if s.Query != nil {
		q = *s.Query
	}
	s.ID = c.number(s.ID)
	q.Consistency.Level = codeString(c, q.Consistency.Level)
	q.Consistency.MaxStaleness = time.Duration(c.int64(int64(q.Consistency.MaxStaleness)))
	q.Consistency.MinIndex = c.number(q.Consistency.MinIndex)
	q.Collection = codeString(c, q.Collection)
	s.Step = searchStep(slices.Index(positionalSteps, codeString(c, positionalSteps[s.Step])))
	c.search(&q.Search)
	if c.reading && q.Collection != "" {
		s.Query = &q
	}
	s.Match = c.int(s.Match)
	s.Near = c.int(s.Near)
	s.Totals = codeOptionalStruct(c, s.Totals, c.counts)
	s.Hits = codeList(c, s.Hits, func(hit *rank.Scored) {
		hit.Number = c.number(hit.Number)
		hit.Score = c.float(hit.Score)
	})
}

func (c *positionalCodec) search(q *snippet.Search) {
	q.Mode = codeString(c, q.Mode)
	q.Text = codeString(c, q.Text)
	q.Syntax = codeString(c, q.Syntax)
	q.Vector = c.bytes(q.Vector)
	q.Owners = codeList(c, q.Owners, c.owner)
	filter := q.Filter
	if filter == nil {
		filter = new(snippet.Filter)
	}
	if c.json(filter, q.Filter != nil) {
		q.Filter = filter
	}
	q.IDs = codeList(c, q.IDs, func(id *string) { *id = codeString(c, *id) })
	q.UpdatedSince = codeOptional(c, q.UpdatedSince, c.int64)
	q.UpdatedBefore = codeOptional(c, q.UpdatedBefore, c.int64)
	q.NowMs = c.int64(q.NowMs)
	q.Limit = c.int(q.Limit)
	q.Offset = c.int(q.Offset)
	q.Fusion = codeString(c, q.Fusion)
	q.Alpha = codeOptional(c, q.Alpha, c.float)
	q.MinSimilarity = codeOptional(c, q.MinSimilarity, c.float)
	q.Diversity = c.float(q.Diversity)
	q.OneADocument = c.flag(q.OneADocument)
	q.Approximate = c.flag(q.Approximate)
	q.Exact = c.flag(q.Exact)
	q.WithEmbeddings = c.flag(q.WithEmbeddings)
	q.Highlight = c.flag(q.Highlight)
}

func (c *positionalCodec) owner(o *snippet.Owner) {
	o.Type = codeString(c, o.Type)
	o.ID = codeString(c, o.ID)
}

func (c *positionalCodec) response(a *searchResponse) {
	a.ID = c.number(a.ID)
	a.Position = codeOptionalStruct(c, a.Position, c.position)
	a.Found = c.flag(a.Found)
	a.Result.Exact = c.flag(a.Result.Exact)
	a.Result.Unembedded = c.number(a.Result.Unembedded)
	a.Result.Warning = codeString(c, a.Result.Warning)
	a.Result.Hits = codeList(c, a.Result.Hits, c.hit)
	a.Counts = codeOptionalStruct(c, a.Counts, c.counts)
	a.Candidates = codeOptionalStruct(c, a.Candidates, c.candidates)
	failure := a.Error
	if failure == nil {
		failure = new(searchError)
	}
	if c.json(failure, a.Error != nil) {
		a.Error = failure
	}
}

func (c *positionalCodec) counts(n *rank.Counts) {
	n.Snippets = c.int64(n.Snippets)
	n.Embedded = c.int64(n.Embedded)
	n.Text = codeOptionalStruct(c, n.Text, c.textCounts)
}

func (c *positionalCodec) textCounts(n *text.Counts) {
	n.Snippets = c.number(n.Snippets)
	n.Tokens = c.number(n.Tokens)
	terms := codeList(c, slices.Sorted(maps.Keys(n.DocFreq)), func(term *string) { *term = codeString(c, *term) })
	docFreq := make(map[string]int, len(terms))
	for _, term := range terms {
		docFreq[term] = c.int(n.DocFreq[term])
	}
	n.DocFreq = docFreq
}

func (c *positionalCodec) position(m *readPosition) {
	m.Index = c.number(m.Index)
	m.Slots = c.bytes(m.Slots)
	m.Leaving = c.bytes(m.Leaving)
	m.Arriving = c.bytes(m.Arriving)
	var txns []byte
	if !c.reading {
		txns, c.err = proto.Marshal(m.Txns)
	}
	if txns = c.bytes(txns); c.reading && len(txns) > 0 {
		m.Txns = new(command.TxnState)
		if err := proto.Unmarshal(txns, m.Txns); err != nil {
			c.fail(err)
		}
	}
}

func (c *positionalCodec) candidates(l *rank.Candidates) {
	l.Near = codeList(c, l.Near, c.candidate)
	l.Match = codeList(c, l.Match, c.candidate)
	l.Snippets = c.int64(l.Snippets)
	l.Embedded = c.int64(l.Embedded)
	l.Highest = c.float(l.Highest)
	l.Perfect = c.float(l.Perfect)
	l.Exact = c.flag(l.Exact)
	l.Warning = codeString(c, l.Warning)
}

func (c *positionalCodec) candidate(l *rank.Candidate) {
	l.Number = c.number(l.Number)
	l.ID = codeString(c, l.ID)
	l.Index = c.int(l.Index)
	l.Score = c.float(l.Score)
	l.Text = codeOptional(c, l.Text, c.float)
	l.Similarity = codeOptional(c, l.Similarity, c.float)
	l.Vector = c.bytes(l.Vector)
	l.Hit = codeOptionalStruct(c, l.Hit, c.hit)
}

func (c *positionalCodec) hit(h *snippet.Hit) {
	d := &h.Document
	d.ID = codeString(c, d.ID)
	c.owner(&d.Owner)
	d.Ordinal = c.number(d.Ordinal)
	d.Title = codeString(c, d.Title)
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
	h.Content = codeString(c, h.Content)
	h.Vector = c.bytes(h.Vector)
	h.Score = c.float(h.Score)
	h.Similarity = codeOptional(c, h.Similarity, c.float)
	h.TextScore = codeOptional(c, h.TextScore, c.float)
	h.TitleMatched = c.flag(h.TitleMatched)
	h.Highlights = codeList(c, h.Highlights, func(s *string) { *s = codeString(c, *s) })
}
