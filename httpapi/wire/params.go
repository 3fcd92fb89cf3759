package wire

// The query parameters of the API.
const (
	// On every read.
	ParamConsistency  = "consistency"   // local, bounded, session, linearizable
	ParamMaxStaleness = "max_staleness" // a Go duration; with bounded
	ParamMinIndex     = "min_index"     // with session
	ParamClusterID    = "cluster_id"    // fail (409 wrong_cluster) if the node belongs to another cluster
	// On every request.
	ParamTimeout = "timeout" // a Go duration; the same as X-Snipdb-Timeout
	// On every write.
	ParamRedirect = "redirect" // true: 307 to the leader instead of forwarding
	// On some routes.
	ParamWithEmbeddings = "with_embeddings" // true or array: numbers; base64
	ParamOwnerType      = "owner_type"
	ParamOwnerID        = "owner_id"
	ParamLimit          = "limit"
	ParamCursor         = "cursor"
	ParamOrder          = "order"
	ParamOrderBy        = "order_by"       // listing: a field of the metadata; with a leading "-", descending
	ParamWithSnippets   = "with_snippets"  // listing: include the snippets
	ParamCreatedSince   = "created_since"  // RFC 3339: created at that time or later
	ParamCreatedBefore  = "created_before" // RFC 3339: created before that time
	ParamUpdatedSince   = "updated_since"  // RFC 3339: changed at that time or later
	ParamUpdatedBefore  = "updated_before" // RFC 3339: changed before that time
	ParamAfter          = "after"          // export: start after this id
	ParamWithSavedAt    = "with_saved_at"  // list: add renewed_at and saved_at; export: add saved_at
	ParamModel          = "model"          // of a raw vector
	ParamDimension      = "dimension"      // of raw vectors: their number of dimensions
	ParamStopOnError    = "stop_on_error"  // import: the first refused line ends it
	ParamResults        = "results"        // import: all, or errors only
	ParamForce          = "force"          // removal of a member: even without a quorum; of a shard: give it up
	ParamPartial        = "partial"        // listing, export: leave out the shards that are down
	ParamOnly           = "only"           // report: the name of the probes to run
	ParamStore          = "store"          // report: a folder of backups
	ParamRate           = "mib_per_second" // of a verification
	ParamFilter         = "filter"         // JSON, as in a search
	ParamID             = "id"             // of a document; may be repeated
	ParamGroupBy        = "group_by"       // of a count: a field of the metadata
	ParamByOwner        = "by_owner"       // of a count: group by the documents' owners
	ParamWait           = "wait"           // embedded: respond when the texts have their vectors
	ParamName           = "name"           // of an uploaded file
	ParamIDPrefix       = "id_prefix"      // upload: put in front of every id
	ParamIDField        = "id_field"       // upload: the field of records that has the id
	ParamTitleField     = "title_field"    // upload: the field with the title
	ParamVectorField    = "vector_field"   // upload: the field with the vector
	ParamOwnerField     = "owner_field"    // upload: the field with the owner's id
	ParamTextFields     = "text_fields"    // upload: the fields with the text, comma-separated
	ParamDates          = "dates"          // upload: how ambiguous dates of tables are read
	ParamDecimals       = "decimals"       // upload: the decimal mark of tables
	ParamInFolder       = "in_folder"      // upload: skip the file if the import of a folder would
	ParamAllIDs         = "all_ids"        // upload: list the ids of all stored documents
	ParamDryRun         = "dry_run"        // upload and sync: write nothing, and list what would change
	ParamEditsTag       = "edits_tag"      // upload: lose no edits but those that the dry run with this tag has named
	ParamForceOwner     = "force_owner"    // upload: all documents get the request's owner, whatever the file says
	ParamMetadata       = "metadata"       // upload: a JSON object whose fields every document gets
	ParamExpiresAt      = "expires_at"     // upload: when the documents expire, RFC 3339
	ParamSync           = "sync"           // upload: delete the documents that only an earlier file with the name has
	ParamSource         = "source"         // upload: the name of the file's source
	ParamReplace        = "replace"        // upload: replace the texts of other files and sources
	ParamDropAdded      = "drop_added"     // upload: go on without added metadata whose place is unclear
	ParamTakesOver      = "takes_over"     // upload: FileToSend.TakesOver
	ParamEncoding       = "encoding"       // upload: the character encoding of a text
	// ParamAfterOwnerType and ParamAfterOwnerID name the owner of the document in ParamAfter, if ids are per owner.
	ParamAfterOwnerType = "after_owner_type"
	ParamAfterOwnerID   = "after_owner_id"
	// ParamCreateCollection is false if a write must fail rather than create its collection.
	ParamCreateCollection = "create_collection"
	// ParamMaxWait is how long a request for changes waits if there are none, as a Go duration.
	ParamMaxWait = "max_wait"
	// ParamMetadataPrefix begins a filter on a top-level field of the metadata.
	ParamMetadataPrefix = "metadata."
)
