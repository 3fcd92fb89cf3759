package reach

import (
	"cmp"
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// goArguments lists the arguments that each method gets after the context and the collection. The test sets the
// conditions by reflection in the first argument that is a struct, so a field that is added later is tested too.
var goArguments = map[string][]any{
	"Search":              {wire.SearchInput{Text: "secret"}},
	"Recall":              {wire.RecallInput{}},
	"ListDocuments":       {client.ListQuery{}},
	"Export":              {client.ExportQuery{}},
	"ListChanges":         {client.ChangesQuery{}},
	"Changes":             {client.FeedOptions{}},
	"CountDocuments":      {client.Filter{}, ""},
	"CountMostFrequent":   {client.Filter{}, "marker", 10},
	"CountByOwner":        {client.Filter{}, 0},
	"ListUsage":           {client.UsageQuery{}},
	"GetDocument":         {target},
	"ListSnippets":        {target, 0, ""},
	"GetSnippet":          {target, 0},
	"DeleteDocuments":     {client.Filter{}},
	"DeleteMatching":      {client.Filter{}},
	"DeleteOwner":         {ownerArgument{}},
	"PatchDocuments":      {client.Filter{}, wire.MetadataPatch{Metadata: []byte(`{"new":1}`)}},
	"PatchMatching":       {client.Filter{}, wire.MetadataPatch{Metadata: []byte(`{"new":1}`)}},
	"Forget":              {wire.ForgetInput{}},
	"Remember":            {wire.RememberInput{ID: target, Text: "new"}},
	"PutDocument":         {target, wire.DocumentInput{Title: "new"}},
	"Batch":               {wire.Operation{Op: wire.OpDeleteDoc, ID: target}},
	"PatchDocument":       {target, wire.DocumentPatch{Title: new("new")}},
	"UpdateOwnedDocument": {ownerArgument{}},
	"DeleteDocument":      {target},
	"AppendSnippets":      {target, wire.SnippetsInput{Content: wire.Content{"new"}}},
	"PutSnippet":          {target, 0, wire.SnippetInput{Content: "new"}},
	"PatchSnippet":        {target, 0, wire.SnippetPatch{Content: new("new")}},
	"DeleteSnippet":       {target, 0},
	"PutEmbeddings":       {target, wire.EmbeddingsInput{Embeddings: newVectors}},
	"PutVector":           {target, 0, "", []float32{0, 1}},
	"PutVectors":          {target, "", [][]float32{{0, 1}}},
	"ImportFile":          {client.File{Name: fileName}},
}

var newVectors = []wire.EmbeddingInput{{Vector: wire.Floats{0, 1}}}

func startGo(t *testing.T, node *proctest.Node) driver {
	cl, err := client.New([]string{node.URL}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	d := driver{call: goClient{cl}.call}
	for m := range reflect.TypeOf(cl).Methods() {
		d.offered = append(d.offered, m.Name)
	}
	return d
}

// goClient wraps the Go client so that all methods can be called in the same way: they take the conditions in a struct,
// and return the documents in their first result.
type goClient struct{ *client.Client }

func (c goClient) call(t *testing.T, r request) outcome {
	function := reflect.ValueOf(c).MethodByName(method(r.name))
	in := []reflect.Value{reflect.ValueOf(t.Context()), reflect.ValueOf(r.collection)}
	for _, argument := range goArguments[method(r.name)] {
		if file, ok := argument.(client.File); ok {
			file.Data = readFile(t, r.file)
			argument = file
		}
		settable := reflect.New(reflect.TypeOf(argument)).Elem()
		settable.Set(reflect.ValueOf(argument))
		in = append(in, settable)
	}
	first := slices.IndexFunc(in, func(v reflect.Value) bool { return v.Kind() == reflect.Struct })
	for name := range r.args {
		if name == "as" && function.Type().IsVariadic() {
			in = append(in, reflect.ValueOf(client.OwnedBy(new(user(r.args[name])))))
		} else if first < 0 || !setField(in[first], name, r.args) {
			return inexpressible
		}
	}
	out := function.Call(in)
	if err, failed := out[len(out)-1].Interface().(error); failed {
		return outcome{Refusal: err.Error()}
	}
	return outcomeWithNotes(toJSON(out[0].Interface()))
}

// setField sets the struct field that corresponds to the named argument. It returns false if there is no such field, or
// if the field can't hold the value.
func setField(in reflect.Value, name string, args arguments) bool {
	if match := in.FieldByName("Match"); name == "where" && match.IsValid() {
		if args[name] != absent {
			match.SetString(args.text(name))
		}
		return true
	}
	fieldName := strings.NewReplacer("_", "", "where", "filter").Replace(name)
	field := in.FieldByNameFunc(func(candidate string) bool { return strings.EqualFold(candidate, fieldName) })
	if !field.IsValid() || field.Type() == reflect.TypeFor[client.Filter]() {
		return false
	}
	if field.Type() == reflect.TypeFor[wire.OwnerCondition]() { // JSON can be decoded only into a pointer
		var owner *wire.Owner
		isDecoded := args[name] == absent || json.Unmarshal([]byte(toJSON(args.value(name))), &owner) == nil
		field.Set(reflect.ValueOf(owner))
		return isDecoded
	}
	if args[name] == absent && field.Kind() == reflect.Pointer && field.Type().Elem().Kind() == reflect.Slice {
		field.Set(reflect.New(field.Type().Elem())) // a nil slice that was passed through Only
	}
	return args[name] == absent || json.Unmarshal([]byte(toJSON(args.value(name))), field.Addr().Interface()) == nil
}

type ownerArgument struct{ Owner wire.OwnerCondition }

func (c goClient) Export(ctx context.Context, coll string, q client.ExportQuery, o ...client.ReadOption) (any, error) {
	var lines strings.Builder
	_, err := c.Client.Export(ctx, coll, &lines, q, o...)
	return lines.String(), err
}

func (c goClient) Changes(ctx context.Context, coll string, q client.FeedOptions, o ...client.ReadOption) (any, error) {
	var events []client.FeedEvent
	for event, err := range c.Client.Changes(ctx, coll, q, o...) {
		if err != nil {
			return nil, err
		}
		events = append(events, event)
	}
	return events, nil
}

func (c goClient) Batch(ctx context.Context, coll string, op wire.Operation, o ...client.WriteOption) (any, error) {
	result, _, err := c.Client.Batch(ctx, coll, []wire.Operation{op}, o...)
	return result, err
}

func (c goClient) DeleteOwner(ctx context.Context, coll string, a ownerArgument, o ...client.WriteOption) (any, error) {
	owner, _ := a.Owner.(*wire.Owner)
	result, _, err := c.Client.DeleteOwner(ctx, coll, *cmp.Or(owner, &wire.Owner{}), o...)
	return result, err
}

func (c goClient) UpdateOwnedDocument(ctx context.Context, coll string, a ownerArgument) (any, error) {
	rename := func(*wire.Document) (wire.DocumentPatch, error) { return wire.DocumentPatch{Title: new("new")}, nil }
	if a.Owner == nil { // the argument can't be left out, so that takes another method
		result, _, err := c.Client.UpdateDocument(ctx, coll, target, rename)
		return result, err
	}
	result, _, err := c.Client.UpdateOwnedDocument(ctx, coll, a.Owner, target, rename)
	return result, err
}
