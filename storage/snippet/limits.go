package snippet

// The limits of one record. A record within them fits into one Raft entry.
const (
	// MaxCommandBytes bounds one encoded mutation.
	MaxCommandBytes = 2<<20 - 1<<10 // 1 KiB is left for the entry's header
	// MaxIDBytes bounds a document id.
	MaxIDBytes = 256
	// MaxOwnerBytes bounds an owner's type and its id, each.
	MaxOwnerBytes = 256
	// MaxNameBytes bounds a collection's name.
	MaxNameBytes = 128
	// MaxTitleBytes bounds a title.
	MaxTitleBytes = 4 << 10
	// MaxMetadataBytes bounds a document's metadata in canonical form: agents keep the results of tools there. Below
	// format level 12 it is OldMetadataBytes.
	MaxMetadataBytes = 1 << 20
	OldMetadataBytes = 64 << 10
	// MaxRawMetadataBytes bounds metadata as it is sent. It leaves room for indentation and for escapes, which take up
	// to six bytes for one.
	MaxRawMetadataBytes = 6 * MaxMetadataBytes
	// MaxPointIndexesBytes bounds the indexes that a collection lists for Qdrant's API, in canonical form.
	MaxPointIndexesBytes = 64 << 10
	// MaxMetadataDepth bounds the nesting of metadata.
	MaxMetadataDepth = 16
	// MaxContentBytes bounds the text of one snippet: agents store their whole state in one. At
	// format level 1 it is OldContentBytes.
	MaxContentBytes = 1 << 20
	OldContentBytes = 256 << 10
	// MaxSnippets bounds the snippets of one document. Deleting one moves all later ones, in one
	// batch.
	MaxSnippets = 10_000
	// MaxDimension bounds the length of a vector.
	MaxDimension = 16_384
	// MinApproximateDimension is the lowest dimension that is searched approximately. The signs of fewer dimensions say
	// too little, and scanning such vectors is quick.
	MinApproximateDimension = 64
	// MinApproximateVectors is the number of vectors in a shard from which they are searched approximately. An exact
	// search of fewer takes a few milliseconds at most.
	MinApproximateVectors = 100_000
	// VectorLoadTenths is how many tenths of its memory for vectors a node fills with stored vectors and their
	// indexes. The rest stays free for new vectors.
	VectorLoadTenths = 9
	// MaxModelBytes bounds the name of an embedding model.
	MaxModelBytes = 128
	// MaxBatch bounds the operations of one atomic batch.
	MaxBatch = 1_000
	// MaxCollections bounds the collections of a cluster.
	MaxCollections = 10_000
	// MaxOwnerCollections bounds the collections that the tokens of one owner may create.
	MaxOwnerCollections = 100
	// DefaultPage and MaxPage bound a listing's limit.
	DefaultPage = 100
	MaxPage     = 1_000
	// MaxOwnerDelete is how many documents one "delete by owner" deletes. The result says whether
	// there are more.
	MaxOwnerDelete = 1_000
)

// CanApproximate reports whether the vectors of a collection can be searched approximately. The metric euclidean can't,
// because the index would lose all hits of some searches if the lengths of the vectors vary.
func (c *Collection) CanApproximate() bool {
	return (c.Metric == Cosine || c.Metric == Dot) && c.Dimension >= MinApproximateDimension
}
