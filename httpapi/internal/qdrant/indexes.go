package qdrant

import (
	"context"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"slices"
	"strconv"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// An index builds nothing, because snipdb indexes all fields. But programs look for their indexes in payload_schema, so
// the collection's setting point_indexes has the field_schema of each.

// indexSample is how many points are read to estimate how many have an index's field. Applications get the collection
// before many of their operations, so that must not scan it.
const indexSample = 256

// indexType is a type of index.
type indexType struct {
	// covers reports whether Qdrant would index a value.
	covers func(jsontext.Value) bool
	// params are the parameters that it has besides commonParams.
	params []string
}

var commonParams = []string{"on_disk", "memory", "enable_hnsw"}

var indexTypes = map[string]indexType{
	"keyword":  {isString, []string{"is_tenant", "prefix"}},
	"uuid":     {isUUID, []string{"is_tenant"}},
	"integer":  {isInteger, []string{"is_principal", "lookup", "range"}},
	"float":    {isNumber, []string{"is_principal"}},
	"datetime": {isTime, []string{"is_principal"}},
	"bool":     {isBoolean, nil},
	"geo":      {isLocation, nil},
	"text": {isString, []string{
		"tokenizer", "min_token_len", "max_token_len", "lowercase", "ascii_folding", "phrase_matching",
	}},
}

// textIndexSettings has the settings of a text index that change what matches, with their values that are accepted.
// The two tokenizers differ only for languages without spaces.
var textIndexSettings = map[string][]string{
	"tokenizer": {`"word"`, `"multilingual"`}, "lowercase": {"true"}, "ascii_folding": {"false"},
	"stemmer": nil, "stopwords": nil,
}

// CreateIndex adds an index to the collection's list. It refuses the settings of a text index that would make other
// texts match.
func (r *Request) CreateIndex(ctx context.Context) error {
	var in struct {
		Name   string         `json:"field_name"`
		Schema jsontext.Value `json:"field_schema"`
		Type   jsontext.Value `json:"field_type"` // another name of field_schema
		Rest   others         `json:",embed"`
	}
	if err := r.decode(ctx, &in, &in.Rest); err != nil {
		return err
	}
	if absent(in.Schema) {
		in.Schema = in.Type
	}
	if _, err := parsePath("field_name", in.Name); err != nil {
		return err
	}
	for name, value := range members(in.Schema) {
		served, limited := textIndexSettings[name]
		if limited && !absent(value) && !slices.Contains(served, string(value)) {
			return unserved("field_schema."+name, "this setting for text indexes")
		}
	}
	patch := map[string]any{}
	if schema, known := parseSchema(in.Schema); known {
		patch[in.Name] = schema.asPatch()
	}
	return r.completed(r.patchIndexes(ctx, patch))
}

// DeleteIndex removes an index from the collection's list.
func (r *Request) DeleteIndex(ctx context.Context) error {
	return r.completed(r.patchIndexes(ctx, map[string]any{r.Element: nil}))
}

// patchIndexes applies a merge patch to the collection's list of indexes. Where the list can't be changed, it succeeds
// without doing so: every filter works without an index, and an error would stop an application at its start.
func (r *Request) patchIndexes(ctx context.Context, changes map[string]any) error {
	coll, err := r.existingCollection(ctx)
	if err != nil {
		return err
	}
	// A token for one owner may not change what all owners share, and this API changes only collections of points.
	if !r.Scope.IsZero() || !coll.Points {
		return nil
	}
	patch, err := json.Marshal(changes)
	if err != nil { // the path of a deletion isn't UTF-8, so no index has that name
		return nil
	}
	merged, err := snippet.MergeMetadata([]byte(coll.PointIndexes), patch)
	if err != nil || max(len(patch), len(merged)) > snippet.MaxPointIndexesBytes { // the list is full
		return nil
	}
	if string(merged) == coll.PointIndexes { // applications create their indexes at every start
		return nil
	}
	r.Write.ExistingCollection = true
	err = r.apply(ctx, func() (*command.Result, error) {
		m, err := r.Write.Build.PutCollection(&wire.CollectionInput{PointIndexes: new(jsonv1.RawMessage(patch))})
		if err != nil {
			return nil, err
		}
		return r.Write.Propose(ctx, m, snippet.Owner{})
	})
	switch {
	case hasCode(err, wire.CodeNotFound):
		return r.noCollection()
	case hasCode(err, wire.CodeLimitExceeded): // other requests have filled the list since the read
		return nil
	}
	return err
}

// indexSchema is a field_schema.
type indexSchema struct {
	dataType string
	// params has the members of a schema that is an object. It is nil for one that is only the name of its type.
	params map[string]jsontext.Value
}

// parseSchema parses a field_schema. known is false if its type is missing or none of Qdrant's. It leaves out invalid
// parameters, because Qdrant's clients refuse the whole description of a collection that lists one.
func parseSchema(raw jsontext.Value) (schema indexSchema, known bool) {
	if raw.Kind() != '{' {
		schema.dataType, _ = textOf(raw)
		_, known = indexTypes[schema.dataType]
		return schema, known
	}
	schema.dataType, _ = textOf(member(raw, "type"))
	kind, known := indexTypes[schema.dataType]
	schema.params = map[string]jsontext.Value{"type": member(raw, "type")}
	for _, name := range slices.Concat(commonParams, kind.params) {
		if value := member(raw, name); validParam(name, value) {
			schema.params[name] = value
		}
	}
	return schema, known
}

// validParam reports whether a parameter of an index may have a value.
func validParam(name string, value jsontext.Value) bool {
	switch name {
	case "memory":
		return slices.Contains([]string{`"cold"`, `"cached"`, `"pinned"`}, string(value))
	case "tokenizer":
		return slices.Contains(textIndexSettings[name], string(value))
	case "min_token_len", "max_token_len":
		_, err := strconv.ParseUint(string(value), 10, 32)
		return err == nil
	}
	return isBoolean(value)
}

// asPatch returns the merge patch that replaces any other schema by this one.
func (s indexSchema) asPatch() any {
	if s.params == nil {
		return s.dataType
	}
	patch := map[string]any{}
	for _, kind := range indexTypes {
		for _, name := range slices.Concat(commonParams, kind.params) {
			patch[name] = nil
		}
	}
	for name, value := range s.params {
		patch[name] = value
	}
	return patch
}

// indexInfo is an entry of payload_schema.
type indexInfo struct {
	DataType string                    `json:"data_type"`
	Params   map[string]jsontext.Value `json:"params,omitempty"`
	// Points is the number of points that have a value of the type in the field.
	Points int `json:"points"`
}

// payloadSchema describes the collection's indexes. total is the number of its points.
func (r *reader) payloadSchema(ctx context.Context, total int) (map[string]indexInfo, error) {
	indexes := map[string]indexInfo{}
	if r.coll.PointIndexes == "" {
		return indexes, nil
	}
	sample, err := r.firstPayloads(ctx, indexSample)
	if err != nil {
		return nil, err
	}
	for field, raw := range members(jsontext.Value(r.coll.PointIndexes)) {
		// snipdb's own API stores the setting unchecked.
		schema, known := parseSchema(raw)
		key, err := parsePath("field_name", field)
		if !known || err != nil || ctx.Err() != nil {
			continue
		}
		covered := 0
		for _, payload := range sample {
			if key.anyElement(payload, indexTypes[schema.dataType].covers) {
				covered++
			}
		}
		points := covered * total / max(len(sample), 1)
		indexes[field] = indexInfo{DataType: schema.dataType, Params: schema.params, Points: points}
	}
	return indexes, ctx.Err()
}

// firstPayloads returns the payloads of up to n points.
func (r *reader) firstPayloads(ctx context.Context, n int) (payloads []jsontext.Value, err error) {
	var noFilter *filter
	all, err := noFilter.selection(ctx, r.coll.Points)
	if err != nil {
		return nil, err
	}
	for p, err := range r.selected(ctx, all, pointID{}, n) {
		if err != nil {
			return nil, err
		}
		payloads = append(payloads, p.payload)
		if len(payloads) == n {
			break
		}
	}
	return payloads, nil
}

func isString(v jsontext.Value) bool { return v.Kind() == '"' }

func isNumber(v jsontext.Value) bool { return v.Kind() == '0' }

func isBoolean(v jsontext.Value) bool { return v.Kind() == 't' || v.Kind() == 'f' }

func isLocation(v jsontext.Value) bool {
	return isNumber(member(v, "lat")) && isNumber(member(v, "lon"))
}

func isInteger(v jsontext.Value) bool {
	_, ok := keyword(v).(int64)
	return ok
}

func isTime(v jsontext.Value) bool {
	_, ok := parseTime(v)
	return ok
}

func isUUID(v jsontext.Value) bool {
	text, _ := textOf(v)
	_, err := parseUUID(text)
	return err == nil
}
