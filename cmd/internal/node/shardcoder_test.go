package node

import (
	"errors"
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// setAll sets everything in a value to something else than zero. It fails for kinds that no search has yet.
func setAll(t *testing.T, v reflect.Value, next *int) {
	t.Helper()
	*next++
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			setAll(t, v.Field(i), next)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		setAll(t, v.Index(0), next)
		setAll(t, v.Index(1), next)
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]int{"": 0, "a": *next}))
	case reflect.Pointer:
		if v.Type() == reflect.TypeFor[*snippet.Filter]() {
			return
		}
		v.Set(reflect.New(v.Type().Elem()))
		setAll(t, v.Elem(), next)
	case reflect.String:
		v.SetString(string(rune('a' + *next)))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(-int64(*next))
	case reflect.Uint8, reflect.Uint64:
		v.SetUint(uint64(*next))
	case reflect.Float64:
		v.SetFloat(-float64(*next) / 3)
	default:
		t.Fatalf("a search has a %v", v.Type())
	}
}

// Searches and their answers keep all their fields, those of the future too, on the way to another shard and back.
func TestSearchesBetweenShards(t *testing.T) {
	filter, err := snippet.ParseFilter("filter", []byte(`{"a": 1}`))
	if err != nil {
		t.Fatal(err)
	}
	question := searchStep{All: new(rank.Counts), Hits: []rank.Scored{{Number: 1, Score: 2}}}
	setAll(t, reflect.ValueOf(&question.Search).Elem(), new(int))
	setAll(t, reflect.ValueOf(question.All).Elem(), new(int))
	for _, want := range []searchStep{{}, {Call: "count", Match: 3, Near: 4, Collection: "c"}, question} {
		var got searchStep
		testCoder(t, want, &got, (*coder).step)
	}
	question.Search.Filter = filter
	writer := &coder{}
	writer.step(&question)
	reader, got := &coder{b: writer.b, reading: true}, searchStep{}
	if reader.step(&got); reader.end() != nil || !got.Search.Filter.Matches([]byte(`{"a":1}`)) ||
		got.Search.Filter.Matches([]byte(`{"a":2}`)) {
		t.Errorf("%v, filter %v", reader.err, got.Search.Filter)
	}

	answer := searchAnswer{ID: 1, Found: true, Counts: question.All, Wrong: &searchError{Slow: true}}
	setAll(t, reflect.ValueOf(&answer.Result).Elem(), new(int))
	answer.Result.Hits[1].Similarity = new(float64) // is there, though it is 0
	answer.Lists = new(rank.Lists)
	setAll(t, reflect.ValueOf(answer.Lists).Elem(), new(int))
	answer.Moment = &shards.ReadPosition{Index: 1, Slots: []byte{2}, Leaving: []byte{3}, Arriving: []byte{4}}
	for _, want := range []searchAnswer{{}, answer} {
		var got searchAnswer
		testCoder(t, want, &got, (*coder).answer)
	}
}

// The joint writes that a state knows are on the way, too.
func TestMomentsBetweenShards(t *testing.T) {
	after := []*command.Position{{Shard: "b", Index: 7}}
	want := &command.TxnState{After: after, Waiting: []string{"w"}, Decided: []string{"d"}}
	writer, got := &coder{}, shards.ReadPosition{}
	writer.moment(&shards.ReadPosition{Txns: want})
	reader := &coder{b: writer.b, reading: true}
	if reader.moment(&got); reader.end() != nil || !proto.Equal(got.Txns, want) {
		t.Errorf("%v, want %v", got.Txns, want)
	}
}

func testCoder[T any](t *testing.T, want T, got *T, code func(*coder, *T)) {
	t.Helper()
	writer := &coder{}
	code(writer, &want)
	reader := &coder{b: writer.b, reading: true}
	code(reader, got)
	if err := errors.Join(writer.err, reader.end()); err != nil || !reflect.DeepEqual(*got, want) {
		t.Errorf("%v\ngot  %+v\nwant %+v", err, *got, want)
	}
	for end := range writer.b {
		short := &coder{b: writer.b[:end], reading: true}
		if code(short, new(T)); short.end() == nil {
			t.Errorf("no error after %d of %d bytes", end, len(writer.b))
		}
	}
}
