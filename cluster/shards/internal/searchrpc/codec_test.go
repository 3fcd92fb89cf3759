package searchrpc

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/shards/internal/searchpb"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The files in testdata/search are what released nodes send and accept. They never change, so don't add new fields to
// the messages below.

// goldenRequests returns the requests of the golden files, by name. No two flags have the same value in all of them.
func goldenRequests(t testing.TB) map[string]*Request {
	filter, err := snippet.ParseFilter("filter", []byte(`{"lang":"de"}`))
	if err != nil {
		t.Fatal(err)
	}
	first := func(step Step, flags string) *Request {
		return &Request{Step: step, Query: &Query{
			Consistency: contract.Consistency{Level: contract.Bounded, MaxStaleness: 5 * time.Second, MinIndex: 300},
			Collection:  "notes",
			Search: snippet.Search{
				Mode: snippet.Hybrid, Text: "grüne äpfel", Syntax: snippet.Plain,
				Vector: snippet.VectorOf([]float32{0.6, -0.8}),
				Owners: []snippet.Owner{{Type: "agent", ID: "a1"}, {Type: "user", ID: "u2"}},
				Filter: filter, IDs: []string{"d1", "d2"},
				UpdatedSince: new(int64(-1)), UpdatedBefore: new(int64(1_800_000_000_001)), NowMs: 1_800_000_000_002,
				Limit: 20, Offset: 3, Fusion: snippet.DBSF,
				Alpha: new(0.25), MinSimilarity: new(-0.5), Diversity: 0.125,
				OneADocument: flags[0] == '1', Approximate: flags[1] == '1', Exact: flags[2] == '1',
				WithEmbeddings: flags[3] == '1', Highlight: flags[4] == '1',
			},
		}}
	}
	everything := first(StepList, "11111")
	everything.ID, everything.Match, everything.Near, everything.Totals = 1<<40, 11, 12, goldenCounts()
	everything.Hits = []rank.Scored{{Number: 13, Score: 0.75}, {Number: 14, Score: -2}}
	return map[string]*Request{
		"request-everything": everything,
		"request-search":     first(StepSearch, "10101"),
		"request-count":      first(StepCount, "01100"),
		"request-list":       first(StepList, "00011"),
		"request-fetch":      {ID: 7, Step: StepFetch, Hits: everything.Hits},
	}
}

func goldenCounts() *rank.Counts {
	return &rank.Counts{
		Snippets: 1000, Embedded: 900,
		Text: &text.Counts{Snippets: 800, Tokens: 70_000, DocFreq: map[string]int{"apfel": 60, "grun": 5}},
	}
}

// goldenResponses returns the responses of the golden files, by name.
func goldenResponses() map[string]*Response {
	hit := snippet.Hit{
		Document: snippet.Document{
			ID: "d1", Owner: snippet.Owner{Type: "agent", ID: "a1"}, Ordinal: 21, Title: "Äpfel",
			Metadata:  []byte(`{"lang":"de"}`),
			CreatedMs: 1_700_000_000_022, UpdatedMs: 1_700_000_000_023, ExpiresMs: 1_900_000_000_024,
			Revision: 25, SnippetCount: 27, EmbeddedCount: 26, Moved: true,
			SnippetsSum: snippet.Sum{Hi: 1 << 63, Lo: 28},
		},
		Index: 2, Content: "grüne Äpfel sind sauer", Vector: snippet.VectorOf([]float32{1, 0}),
		Score: 0.875, Similarity: new(0.6), TextScore: new(3.5), TitleMatched: true,
		Highlights: []string{"**grüne**", "**Äpfel**"},
	}
	sparse := snippet.Hit{Document: snippet.Document{ID: "d2"}, Similarity: new(0.0), TitleMatched: true}
	return map[string]*Response{
		"response-everything": {
			ID: 1 << 40,
			Position: &Position{
				Index: 301, Slots: []byte{1, 2}, Leaving: []byte{3}, Arriving: []byte{4},
				Txns: &command.TxnState{
					Settled: 29, After: []*command.Position{{Shard: "b", Index: 30}},
					Waiting: []string{"t1"}, Decided: []string{"t2"}, Deciders: []string{"c"},
				},
			},
			Found:  true,
			Result: snippet.SearchResult{Hits: []snippet.Hit{hit, sparse}, Exact: true, Unembedded: 100, Warning: "w1"},
			Counts: goldenCounts(),
			Candidates: &rank.Candidates{
				Near: []rank.Candidate{{
					Number: 31, ID: "d1", Index: 2, Score: 0.5, Text: new(3.5), Similarity: new(0.6),
					Vector: snippet.VectorOf([]float32{0, 1}), Hit: &hit,
				}},
				Match:    []rank.Candidate{{Number: 32, ID: "d2"}, {Number: 33, ID: "d3", Text: new(0.0)}},
				Snippets: 500, Embedded: 400, Highest: 9.5, Perfect: 1.5, Exact: true, Warning: "w2",
			},
		},
		"response-no-hits":       {Position: &Position{Index: 1}, Found: true},
		"response-no-collection": {Position: &Position{Index: 1}},
		"response-field": {Error: &Error{
			Field: &snippet.FieldError{Field: "text", Reason: "is too long"},
		}},
		"response-dimension": {Error: &Error{Dimension: &snippet.DimensionError{Have: 2, Want: 384}}},
		"response-indexing":  {Error: &Error{Indexing: true}},
		"response-slow":      {Error: &Error{Slow: true}},
	}
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func goldenFile(t testing.TB, name string) []byte {
	t.Helper()
	body, err := os.ReadFile(filepath.Join("testdata", "search", name))
	must(t, err)
	return body
}

// sameResponse is reflect.DeepEqual, except for the protobuf message in a response, which has hidden state.
func sameResponse(a, b Response) bool {
	if a.Position != nil && b.Position != nil && proto.Equal(a.Position.Txns, b.Position.Txns) {
		position := *a.Position
		position.Txns = b.Position.Txns
		a.Position = &position
	}
	return reflect.DeepEqual(a, b)
}

func dump(v any) []byte {
	encoded, _ := json.Marshal(v)
	return encoded
}

func TestSearchRequestsMatchTheGoldenFiles(t *testing.T) {
	for name, want := range goldenRequests(t) {
		got, err := DecodeRequest(goldenFile(t, name+".protobuf"))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: decoded as %s (%v)", name, dump(got), err)
		}
	}
}

func TestSearchResponsesMatchTheGoldenFiles(t *testing.T) {
	for name, want := range goldenResponses() {
		got, err := DecodeResponse(goldenFile(t, name+".protobuf"))
		if err != nil || !sameResponse(*got, *want) {
			t.Errorf("%s: decoded as %s (%v)", name, dump(got), err)
		}
	}
}

// eachField calls check once for each scalar field in a T, however deeply nested, with a T in which only that field is
// set. The structs on the way to all fields exist, and each list of structs has one element. It finds the fields by
// reflection, so it covers those that are added later.
func eachField[T any](t *testing.T, check func(path string, value *T)) {
	var paths []string
	walkFields(t, reflect.ValueOf(new(T)).Elem(), "", func(path string, _ reflect.Value) {
		paths = append(paths, path)
	})
	for _, only := range paths {
		value := new(T)
		walkFields(t, reflect.ValueOf(value).Elem(), "", func(path string, field reflect.Value) {
			if path == only {
				setField(t, path, field)
			}
		})
		check(only, value)
	}
}

// opaqueFields are the values of the field types that walkFields doesn't look into.
var opaqueFields = map[reflect.Type]func() any{
	reflect.TypeFor[*snippet.Filter](): func() any {
		filter, _ := snippet.ParseFilter("filter", []byte(`{"a":1}`))
		return filter
	},
	reflect.TypeFor[*command.TxnState](): func() any { return &command.TxnState{Settled: 1} },
	reflect.TypeFor[map[string]int]():    func() any { return map[string]int{"": 0, "a\xff": 2} },
	reflect.TypeFor[time.Time](): func() any {
		userTime, _ := time.Parse(time.RFC3339, "2026-05-08T18:00:00.5+05:45")
		return userTime
	},
}

func walkFields(t *testing.T, v reflect.Value, path string, visit func(path string, field reflect.Value)) {
	switch kind := v.Kind(); {
	case path == ".Hits.List": // rank.Scored.List never leaves the code that sets it
	case path == ".Query.Search.Partial", path == ".Result.MissingShards": // only the coordinator uses them
	case path == ".Query.Search.VectorByEmbedder": // likewise
	case path == ".Query.Search.Explain", path == ".Query.Search.Without", strings.HasSuffix(path, ".Explanation"):
		// With these, the coordinator ranks: see searchOnce in package shards.
	case v.Type() == reflect.TypeFor[snippet.Origin](): // only lists use it
	case v.Type() == reflect.TypeFor[snippet.ChangeKey](): // only the shard's own change feed uses it
	case path == ".Query.Search.Rerank", strings.HasSuffix(path, ".RerankScore"): // the API reranks the merged hits
	case kind == reflect.Struct && opaqueFields[v.Type()] == nil:
		for i := range v.NumField() {
			walkFields(t, v.Field(i), path+"."+v.Type().Field(i).Name, visit)
		}
	case kind == reflect.Pointer && v.Type().Elem().Kind() == reflect.Struct && opaqueFields[v.Type()] == nil:
		v.Set(reflect.New(v.Type().Elem()))
		walkFields(t, v.Elem(), path, visit)
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		walkFields(t, v.Index(0), path, visit)
	case kind == reflect.Map && !strings.HasSuffix(path, ".Clues.Turns"): // that one is nil in most searches
		v.Set(reflect.MakeMap(v.Type())) // decoders never return a nil map
		visit(path, v)
	default:
		visit(path, v)
	}
}

func setField(t *testing.T, path string, v reflect.Value) {
	switch {
	case opaqueFields[v.Type()] != nil:
		v.Set(reflect.ValueOf(opaqueFields[v.Type()]()))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem())) // present but zero, which is the easiest value to lose
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		setField(t, path, v.Index(1))
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(3)
	case v.CanUint():
		v.SetUint(3)
	case v.CanFloat():
		v.SetFloat(1.0 / 3)
	default:
		t.Fatalf("%s has the type %v: teach setField to set it", path, v.Type())
	}
}

// This test fails if a field is added to snippet.Search, snippet.Hit, rank.Candidates or any other type in a request or
// response, but not to search.proto and its converters.
func TestProtobufCarriesEveryField(t *testing.T) {
	eachField(t, func(path string, want *Request) {
		body, err := EncodeRequest(want)
		must(t, err)
		m := new(searchpb.Request) // DecodeRequest would refuse these made-up values
		must(t, proto.Unmarshal(body, m))
		if path == ".Query.Consistency.Reached" { // an index of the sender's own log must not arrive
			want.Query.Consistency.Reached = 0
		}
		if got, err := requestFromProto(m); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("the protobuf form of a request loses %s (%v): see proto.go", path, err)
		}
	})
	eachField(t, func(path string, want *Response) {
		body, err := EncodeResponse(want)
		must(t, err)
		if got, err := DecodeResponse(body); err != nil || !sameResponse(*got, *want) {
			t.Errorf("the protobuf form of a response loses %s (%v): see proto.go", path, err)
		}
	})
}

// A field that a later release adds to any message of a request is refused.
func TestAFutureRequestFieldIsRefused(t *testing.T) {
	body, err := EncodeRequest(goldenRequests(t)["request-everything"])
	must(t, err)
	for _, name := range []string{"Request", "Query", "Search", "Owner", "Counts", "TextCounts", "Term", "Scored"} {
		file := protodesc.ToFileDescriptorProto(searchpb.File_cluster_shards_internal_searchpb_search_proto)
		i := slices.IndexFunc(file.MessageType, func(m *descriptorpb.DescriptorProto) bool {
			return m.GetName() == name
		})
		file.MessageType[i].Field = append(file.MessageType[i].Field, &descriptorpb.FieldDescriptorProto{
			Name: new("future"), Number: new(int32(999)), Type: descriptorpb.FieldDescriptorProto_TYPE_BOOL.Enum(),
		})
		next, err := protodesc.NewFile(file, protoregistry.GlobalFiles)
		must(t, err)
		request := dynamicpb.NewMessage(next.Messages().ByName("Request"))
		must(t, proto.Unmarshal(body, request))
		setFuture(request)
		newer, err := proto.Marshal(request)
		must(t, err)
		if _, err := DecodeRequest(newer); !errors.Is(err, contract.ErrOldRelease) {
			t.Errorf("%s.future in protobuf: %v", name, err)
		}
	}
}

// setFuture sets the field "future" in m and in the messages that m contains.
func setFuture(m protoreflect.Message) {
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		if field.Message() != nil && field.IsList() {
			setFuture(value.List().Get(value.List().Len() - 1).Message())
		} else if field.Message() != nil {
			setFuture(value.Message())
		}
		return true
	})
	if field := m.Descriptor().Fields().ByName("future"); field != nil {
		m.Set(field, protoreflect.ValueOfBool(true))
	}
}

func TestAFutureValueIsRefused(t *testing.T) {
	for name, change := range map[string]func(*searchpb.Request){
		"step":        func(m *searchpb.Request) { m.Step = 99 },
		"consistency": func(m *searchpb.Request) { m.Query.Consistency = "future" },
		"mode":        func(m *searchpb.Request) { m.Query.Search.Mode = "future" },
		"syntax":      func(m *searchpb.Request) { m.Query.Search.Syntax = "future" },
		"fusion":      func(m *searchpb.Request) { m.Query.Search.Fusion = "future" },
		"operator":    func(m *searchpb.Request) { m.Query.Search.Filters[0] = []byte(`{"a":{"$future":1}}`) },
	} {
		m := requestToProto(goldenRequests(t)["request-search"])
		change(m)
		body, err := proto.Marshal(m)
		must(t, err)
		if _, err := DecodeRequest(body); !errors.Is(err, contract.ErrOldRelease) {
			t.Errorf("a future %s in protobuf: %v", name, err)
		}
	}
}

// A query text need not be valid UTF-8, and a filter may be as large as ParseFilter allows.
func TestProtobufCarriesUnusualSearches(t *testing.T) {
	want := goldenRequests(t)["request-search"]
	largest, err := snippet.ParseFilter("filter", []byte(`{"a":"`+strings.Repeat("x", snippet.MaxFilterBytes-8)+`"}`))
	must(t, err)
	q := &want.Query.Search
	q.Text, q.Filter = "caf\xe9", q.Filter.And(largest)
	body, err := EncodeRequest(want)
	must(t, err)
	if got, err := DecodeRequest(body); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the search has changed: %v", err)
	}
}

func TestCandidatesWithAShortColumnAreRefused(t *testing.T) {
	columns := new(searchpb.CandidateList).ProtoReflect().Descriptor().Fields()
	for i := range columns.Len() {
		response := goldenResponses()["response-everything"]
		response.Candidates.Near[0].Relevance, response.Candidates.Near[0].CreatedMs = 0.5, 1
		response.Candidates.Near[0].WrittenMs = 2
		response.Candidates.Near[0].LongTurnWords = 300
		m := responseToProto(response)
		m.Candidates.Near.ProtoReflect().Clear(columns.Get(i))
		switch columns.Get(i).Name() { // these may be absent, but have no other length than the others
		case "traits":
			m.Candidates.Near.Traits = make([]byte, len(m.Candidates.Near.Present)+1)
		case "genres":
			m.Candidates.Near.Genres = make([]byte, len(m.Candidates.Near.Present)+1)
		case "kinds":
			m.Candidates.Near.Kinds = make([]byte, len(m.Candidates.Near.Present)+1)
		}
		body, err := proto.Marshal(m)
		must(t, err)
		if _, err := DecodeResponse(body); err == nil {
			t.Errorf("no error without the column %s", columns.Get(i).Name())
		}
	}
}

// BenchmarkSearchCodec encodes and decodes a request with its response: ten hits in full, or the candidates that one of
// two shards lists for a hybrid search.
func BenchmarkSearchCodec(b *testing.B) {
	request := goldenRequests(b)["request-search"]
	request.Query.Search.Filter = nil
	request.Query.Search.Vector = snippet.VectorOf(slices.Repeat([]float32{0.05}, 384))
	hit := goldenResponses()["response-everything"].Result.Hits[0]
	hit.Content, hit.Vector, hit.Highlights = strings.Repeat("word ", 40), nil, nil
	response := &Response{Position: &Position{Index: 1}, Found: true}
	response.Result.Hits = slices.Repeat([]snippet.Hit{hit}, 10)
	candidate := rank.Candidate{Number: 1000, ID: "document-1", Score: 0.3, Text: new(1.3), Similarity: new(0.3)}
	list := slices.Repeat([]rank.Candidate{candidate}, 70)
	for name, response := range map[string]*Response{
		"hits": response, "candidates": {ID: 1, Candidates: &rank.Candidates{Near: list, Match: list}},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				roundTrip(b, request, EncodeRequest, DecodeRequest)
				roundTrip(b, response, EncodeResponse, DecodeResponse)
			}
		})
	}
}

func roundTrip[T any](b *testing.B, v T, encode func(T) ([]byte, error), decode func([]byte) (T, error)) {
	body, err := encode(v)
	if err == nil {
		_, err = decode(body)
	}
	if err != nil {
		b.Fatal(err)
	}
}
