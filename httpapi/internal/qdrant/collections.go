package qdrant

import (
	"context"
	"encoding/json/jsontext"
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/qdrantname"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// droppedSparse is the sparse vector that mem0 declares whether it uses it or not. It is accepted and dropped.
const droppedSparse = "bm25"

// placeholderVector is the name of the vector of a collection without vectors. The state machine requires a dimension
// for every collection of points, so such a collection gets a vector that Qdrant's API neither shows nor accepts.
const placeholderVector = "_snipdb_none"

// distances are Qdrant's names of the metrics.
var distances = map[snippet.Metric]string{snippet.Cosine: "Cosine", snippet.Dot: "Dot", snippet.Euclidean: "Euclid"}

// collectionTuning and vectorTuning list the settings that are accepted and ignored; the manual names each. They
// control how Qdrant stores and indexes a collection, which doesn't affect exact results. Strict mode is ignored too,
// because enforcing its limits would refuse requests that released versions of snipdb serve.
var (
	collectionTuning = []string{
		"shard_number", "replication_factor", "write_consistency_factor", "on_disk_payload", "payload", "id_tracker",
		"rescoring_strategy", "hnsw_config", "wal_config", "optimizers_config", "quantization_config",
		"strict_mode_config",
		"optimizer_config", "quantization", // other names of optimizers_config and quantization_config
	}
	vectorTuning = []string{"hnsw_config", "quantization_config", "quantization", "on_disk", "memory"}
)

// Cluster says that there is no cluster of Qdrant's kind. AnythingLLM asks before each operation.
func (r *Request) Cluster(context.Context) error {
	r.text(`{"status":"disabled"}`)
	return nil
}

// hides reports whether the list of collections leaves one out. Some applications count the points of every listed
// collection, and would fail at one that they can't read, such as an agent's memory. A collection of points is always
// listed, because its application may check the list before it creates the collection.
func (r *Request) hides(coll *snippet.Collection) bool { return !coll.Points && r.lacksOwner(coll) }

// ListCollections lists the collections that the token is for, except the hidden ones.
func (r *Request) ListCollections(ctx context.Context) error {
	if !r.Scope.IsZero() && len(r.Allowed) == 0 { // the names may be other owners'
		return apierr.New(wire.CodeForbidden, "",
			"a token for one owner may list collections only if it names them: create it with its collections")
	}
	return r.view(ctx, func(v View) error {
		names := []map[string]string{}
		after := ""
		for {
			page, err := v.Collections(after, snippet.MaxPage)
			if err != nil {
				return err
			}
			for _, coll := range page {
				after = coll.Name
				allowed := len(r.Allowed) == 0 || slices.Contains(r.Allowed, coll.Name)
				if allowed && !r.hides(&coll) {
					names = append(names, map[string]string{"name": qdrantname.Shown(coll.Name)})
				}
			}
			if len(page) < snippet.MaxPage {
				return r.value(map[string]any{"collections": names})
			}
		}
	})
}

// collection returns the request's collection, or nil.
func (r *Request) collection(ctx context.Context) (coll *snippet.Collection, err error) {
	err = r.view(ctx, func(v View) error {
		coll, err = v.Collection(r.Collection)
		return err
	})
	return coll, err
}

// existingCollection is collection for a request that fails without one.
func (r *Request) existingCollection(ctx context.Context) (*snippet.Collection, error) {
	coll, err := r.collection(ctx)
	if err == nil && coll == nil {
		err = r.noCollection()
	}
	return coll, err
}

// CollectionExists reports whether the collection exists.
func (r *Request) CollectionExists(ctx context.Context) error {
	coll, err := r.collection(ctx)
	if err != nil {
		return err
	}
	return r.value(map[string]bool{"exists": coll != nil})
}

// GetCollection describes the collection. Its tuning consists of constants, which clients insist on.
func (r *Request) GetCollection(ctx context.Context) error {
	type object = map[string]any
	return r.view(ctx, func(v View) error {
		rd, err := r.open(v)
		if err != nil {
			return err
		}
		n, err := r.count(ctx, rd, nil)
		if err != nil {
			return err
		}
		indexes, err := rd.payloadSchema(ctx, n)
		if err != nil {
			return err
		}
		vectors := object{"size": rd.coll.Dimension, "distance": distances[rd.coll.Metric]}
		vectorCount := n
		switch rd.coll.VectorName {
		case "":
		case placeholderVector:
			vectors = object{}
			vectorCount = 0
		default:
			vectors = object{rd.coll.VectorName: vectors}
		}
		return r.value(object{
			"status": "green", "optimizer_status": "ok", "segments_count": 1, "payload_schema": indexes,
			"points_count": n, "vectors_count": vectorCount, "indexed_vectors_count": vectorCount,
			"config": object{
				"params": object{
					"vectors": vectors, "shard_number": 1, "replication_factor": 1, "write_consistency_factor": 1,
					"on_disk_payload": true,
				},
				"hnsw_config": object{"m": 16, "ef_construct": 100, "full_scan_threshold": 10_000},
				"optimizer_config": object{
					"deleted_threshold": 0.2, "vacuum_min_vector_number": 1000, "default_segment_number": 0,
					"flush_interval_sec": 5, "max_optimization_threads": 1,
				},
				"wal_config": object{"wal_capacity_mb": 32, "wal_segments_ahead": 0},
			},
		})
	})
}

// CreateCollection creates a collection of points, without an embedder.
func (r *Request) CreateCollection(ctx context.Context) error {
	var in struct {
		Vectors  jsontext.Value            `json:"vectors"`
		Sparse   map[string]jsontext.Value `json:"sparse_vectors"`
		Sharding string                    `json:"sharding_method"`
		Rest     others                    `json:",embed"`
	}
	if err := r.decode(ctx, &in, &in.Rest, collectionTuning...); err != nil {
		return err
	}
	if !declaresNoVector(in.Vectors) { // without a dense vector, the application depends on the sparse one
		delete(in.Sparse, droppedSparse)
	}
	if len(in.Sparse) > 0 {
		return unserved("sparse_vectors", "sparse vectors")
	}
	if in.Sharding != "" && in.Sharding != "auto" {
		return unserved("sharding_method", "custom sharding")
	}
	settings, err := parseVectors(in.Vectors)
	if err != nil {
		return err
	}
	name := qdrantname.Shown(r.Collection)
	const alreadyExists = "Wrong input: Collection `%s` already exists!"
	exists := apierr.New(wire.CodeAlreadyExists, "", alreadyExists, name)
	err = r.apply(ctx, func() (*command.Result, error) {
		m, err := r.Write.Build.PutCollection(settings)
		if err != nil {
			return nil, err
		}
		r.Write.Condition = &command.Condition{IfAbsent: true}
		return r.Write.Propose(ctx, m, snippet.Owner{})
	})
	switch {
	case hasCode(err, wire.CodeAlreadyExists):
		if coll, _ := r.collection(ctx); coll != nil && r.hides(coll) { // the application has missed it in the list
			return apierr.New(wire.CodeAlreadyExists, "",
				alreadyExists+" Its ids are per owner, so only a token for one owner can list and read it", name)
		}
		return exists
	case hasCode(err, wire.CodeForbidden): // a token for one owner may not touch an existing collection
		if coll, _ := r.collection(ctx); coll != nil {
			return exists
		}
	}
	r.text("true")
	return err
}

// declaresNoVector reports whether the settings of a new collection's dense vectors are absent or an empty object.
func declaresNoVector(vectors jsontext.Value) bool {
	return absent(vectors) || vectors.Kind() == '{' && open(vectors).PeekKind() == '}'
}

// hasVector reports whether a collection has a vector of that name.
func hasVector(coll *snippet.Collection, name string) bool {
	return name == coll.VectorName && name != placeholderVector
}

// parseVectors returns the settings of a collection with these vectors: {"size", "distance"}, one name with that, or
// none.
func parseVectors(vectors jsontext.Value) (*wire.CollectionInput, error) {
	if declaresNoVector(vectors) {
		return pointSettings(placeholderVector, 1, snippet.Dot), nil
	}
	if vectors.Kind() != '{' {
		return nil, apierr.Field("vectors", "must be an object")
	}
	name := ""
	if named := member(vectors, "size").Kind() != '0'; named {
		// The settings are one level down, under the vector's name.
		count := 0
		for name, vectors = range members(vectors) {
			count++
		}
		if count != 1 {
			return nil, unserved("vectors", "collections with several dense vectors")
		}
	}
	size, _ := keyword(member(vectors, "size")).(int64)
	distance, _ := textOf(member(vectors, "distance"))
	// Vectors are stored as float32, which also serves a client that asks for float16. So datatype is ignored without
	// validation, like vectorTuning. Only uint8 is refused, because Qdrant would turn the numbers into integers.
	accepted := append([]string{"size", "distance"}, vectorTuning...)
	if string(member(vectors, "datatype")) != `"uint8"` {
		accepted = append(accepted, "datatype")
	}
	if err := (others{vectors}).refuse("vectors.", accepted...); err != nil {
		return nil, err
	}
	if err := snippet.ValidateVectorName("vectors", name); err != nil {
		return nil, err
	}
	if name == placeholderVector {
		return nil, apierr.Field("vectors", "has the name %s, which is reserved; use another name", name)
	}
	if size < 1 || size > snippet.MaxDimension {
		return nil, apierr.Field("vectors.size", "must be 1 to %d", snippet.MaxDimension)
	}
	for metric, known := range distances {
		if known == distance {
			return pointSettings(name, int(size), metric), nil
		}
	}
	return nil, apierr.Field("vectors.distance", "is %.40q, and snipdb serves Cosine, Dot and Euclid", distance)
}

// pointSettings returns the settings of a collection of points.
func pointSettings(vectorName string, dimension int, metric snippet.Metric) *wire.CollectionInput {
	return &wire.CollectionInput{
		Dimension: &dimension, Metric: new(string(metric)), Embedder: new(""), PointVector: &vectorName,
	}
}

// UpdateCollection accepts changes to the tuning, and ignores them.
func (r *Request) UpdateCollection(ctx context.Context) error {
	var in struct {
		Rest others `json:",embed"`
	}
	if err := r.decode(ctx, &in, &in.Rest, append([]string{"params", "vectors"}, collectionTuning...)...); err != nil {
		return err
	}
	r.text("true")
	_, err := r.existingCollection(ctx)
	return err
}

// DeleteCollection deletes a collection of points. The result says whether there was one.
func (r *Request) DeleteCollection(ctx context.Context) error {
	coll, err := r.collection(ctx)
	if err != nil {
		return err
	}
	if coll == nil {
		return r.value(false)
	}
	if err := checkWritable(coll); err != nil {
		return err
	}
	err = r.apply(ctx, func() (*command.Result, error) {
		return r.Write.Propose(ctx, r.Write.Build.DeleteCollection(), snippet.Owner{})
	})
	if hasCode(err, wire.CodeNotFound) { // another request has deleted it since the read
		return r.value(false)
	}
	r.text("true")
	return err
}
