package wire

import "fmt"

// The codes of warnings, in HeaderWarningCodes and in the field warning_codes. Programs should branch on these, and not
// on a warning's text. More may be added.
const (
	// WarningNoEmbedder means that the collection's texts get no vectors.
	WarningNoEmbedder = "no_embedder"
	// WarningWordsOnly means that a search has fallen back on keywords.
	WarningWordsOnly = "words_only"
	// WarningUnreadableText means that the query, or some texts, are mostly unknown tokens for the model.
	WarningUnreadableText = "unreadable_text"
	// WarningRerankFailed means that the hits weren't reranked, or only with a part of their texts.
	WarningRerankFailed = "rerank_failed"
	// WarningUnknownField means that no document has a metadata field that the request names.
	WarningUnknownField = "unknown_field"
	// WarningIndexOutdated means that the text index is being rebuilt after an upgrade.
	WarningIndexOutdated = "index_outdated"
	// WarningModelChanging means that a change of the collection's model has affected the request.
	WarningModelChanging = "model_changing"
	// WarningModelMismatch means that vectors may be of another model than the embedder has.
	WarningModelMismatch = "model_mismatch"
	// WarningEmbedderFailed means that the embedder made no vector when it was tried.
	WarningEmbedderFailed = "embedder_failed"
	// WarningRevocationUnconfirmed means that a revoked token may still work in some shards.
	WarningRevocationUnconfirmed = "revocation_unconfirmed"
	// WarningNoLeader means that a backup was made without a leader, so it may lack the latest writes.
	WarningNoLeader = "no_leader"
	// WarningNodeBehind means that another node has made a backup, because the node that was asked is behind.
	WarningNodeBehind = "node_behind"
	// WarningLogGap means that the archived log has a gap, which a later backup has repaired.
	WarningLogGap = "log_gap"
	// WarningBackupIncomplete means that a store has the remains of a failed backup.
	WarningBackupIncomplete = "backup_incomplete"
	// WarningStoreUnreachable means that a purge couldn't list the backups in a store.
	WarningStoreUnreachable = "store_unreachable"
)

// NoEmbedderWarning says that a collection's texts get no vectors, and what to do. defaultEmbedder is the one that new
// collections get; "" if there is none, or if that is unknown.
func NoEmbedderWarning(collection, defaultEmbedder string) string {
	what := fmt.Sprintf(
		"the collection %q has no embedder, so its texts get no vectors and are found by their words only", collection)
	if defaultEmbedder == "" {
		return fmt.Sprintf("%s. To search by meaning, start the nodes with --model unless they have one, and run: "+
			"snipctl collection update %s --embedder local", what, collection)
	}
	return fmt.Sprintf("%s. Only new collections get the nodes' model by default. To search by meaning, run: "+
		"snipctl collection update %s --embedder %s", what, collection, defaultEmbedder)
}
