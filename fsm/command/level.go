package command

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// ErrLevel means that a command needs a higher format level than the cluster has. Its text must not change: that
// is how a node recognizes the error when another shard, which may run another release, returns it.
var ErrLevel = errors.New("this needs all nodes to run the new release: finish the upgrade first")

// newFields has the fields of command.proto that came after format level 1, with the level that brought them.
// Older releases stop at a field that they don't know, so Encode refuses it until the cluster has the level.
var newFields = map[protoreflect.FullName]uint32{
	"snipdb.command.v1.Mutation.append_snippets":  2,
	"snipdb.command.v1.Mutation.patch_documents":  2,
	"snipdb.command.v1.PutDocument.expires_ms":    2,
	"snipdb.command.v1.PatchDocument.expires_ms":  2,
	"snipdb.command.v1.DeleteDocument.missing_ok": 2,
	"snipdb.command.v1.DeleteDocuments.ids":       2,
	"snipdb.command.v1.PutCollection.approximate": 3,

	"snipdb.command.v1.Mutation.place":           shardsLevel,
	"snipdb.command.v1.Command.set_slots":        shardsLevel,
	"snipdb.command.v1.Command.set_id_entries":   shardsLevel,
	"snipdb.command.v1.Command.fence_id_entries": shardsLevel,
	"snipdb.command.v1.Command.prepare":          shardsLevel,
	"snipdb.command.v1.Command.commit":           shardsLevel,
	"snipdb.command.v1.Command.resolve":          shardsLevel,
	"snipdb.command.v1.Command.finish":           shardsLevel,
	"snipdb.command.v1.Command.forget":           shardsLevel,
	"snipdb.command.v1.Command.set_catalog":      shardsLevel,
	"snipdb.command.v1.Command.stage_snippets":   shardsLevel,
	"snipdb.command.v1.Command.move_keys":        shardsLevel,
	"snipdb.command.v1.PutCollection.created_ms": shardsLevel,
	"snipdb.command.v1.Mutation.move_away":       shardsLevel,
	"snipdb.command.v1.Mutation.move_here":       shardsLevel,
	"snipdb.command.v1.InitCluster.restored_ms":  shardsLevel,
	"snipdb.command.v1.InitCluster.end_index":    shardsLevel,

	"snipdb.command.v1.Mutation.release_id": idReassignmentLevel,
	"snipdb.command.v1.Mutation.assign_id":  idReassignmentLevel,
	"snipdb.command.v1.Place.id_released":   idReassignmentLevel,

	"snipdb.command.v1.PutCollection.alpha":     6,
	"snipdb.command.v1.PutCollection.rerank":    6,
	"snipdb.command.v1.ResultCollection.alpha":  6,
	"snipdb.command.v1.ResultCollection.rerank": 6,

	"snipdb.command.v1.PutCollection.ids_per_owner":    DocumentKeysLevel,
	"snipdb.command.v1.ResultCollection.ids_per_owner": DocumentKeysLevel,
	"snipdb.command.v1.Condition.if_owner":             DocumentKeysLevel,
	"snipdb.command.v1.Command.purge":                  PurgeLevel,

	"snipdb.command.v1.Command.remove_tombstones": 6,

	"snipdb.command.v1.Mutation.existing_collection": QuotaLevel,
	"snipdb.command.v1.PutCollection.quota":          QuotaLevel,
	"snipdb.command.v1.ResultCollection.quota":       QuotaLevel,
	"snipdb.command.v1.Result.quota":                 QuotaLevel,

	"snipdb.command.v1.SnippetInput.by_embedder":    ByEmbedderLevel,
	"snipdb.command.v1.SetLimits.default_quota":     DefaultQuotaLevel,
	"snipdb.command.v1.SetLimits.keep_rate_limits":  DefaultQuotaLevel,
	"snipdb.command.v1.PutCollection.default_quota": DefaultQuotaLevel,
	"snipdb.command.v1.Catalog.default_quota":       DefaultQuotaLevel,

	"snipdb.command.v1.MovedDocument.origin_shard":   OriginLevel,
	"snipdb.command.v1.MovedDocument.origin_ordinal": OriginLevel,

	"snipdb.command.v1.Command.stage_chunk":    StagingLevel,
	"snipdb.command.v1.Command.discard_chunks": StagingLevel,
	"snipdb.command.v1.PutDocument.staged":     StagingLevel,

	"snipdb.command.v1.PutDocument.renewed_ms": RenewalLevel,

	"snipdb.command.v1.PutCollection.point_vector":    7,
	"snipdb.command.v1.ResultCollection.point_vector": 7,

	"snipdb.command.v1.PutCollection.point_indexes": PointIndexesLevel,

	"snipdb.command.v1.NumberedVector.composed":  ComposedLevel,
	"snipdb.command.v1.SetVectors.checked_below": ComposedLevel,

	"snipdb.command.v1.PutCollection.model_change":       GenerationsLevel,
	"snipdb.command.v1.SetVectors.space":                 GenerationsLevel,
	"snipdb.command.v1.DropVectors.retired":              GenerationsLevel,
	"snipdb.command.v1.MovedID.generation":               GenerationsLevel,
	"snipdb.command.v1.MovedDocument.serving_generation": GenerationsLevel,
	"snipdb.command.v1.MovedDocument.waiting_generation": GenerationsLevel,
	"snipdb.command.v1.PutDocument.saved_ms":             BackdatedLevel,
	"snipdb.command.v1.PatchDocument.saved_ms":           BackdatedLevel,
	"snipdb.command.v1.MovedDocument.backdated":          BackdatedLevel,
	"snipdb.command.v1.MovedSnippet.waiting":             GenerationsLevel,

	"snipdb.command.v1.Catalog.level":              CatalogLevel,
	"snipdb.command.v1.Catalog.old_keys_expire_ms": CatalogLevel,
	"snipdb.command.v1.Place.after":                CatalogLevel,
	"snipdb.command.v1.Place.in_owner_slot":        CatalogLevel,
}

// These repeat storage.ShardsLevel and storage.IDReassignmentLevel.
const (
	shardsLevel         = 4
	idReassignmentLevel = 5
)

// OriginLevel is the format level from which a document keeps its origin when it migrates to another shard.
const OriginLevel = 6

// DocumentKeysLevel is the format level from which a collection may have ids per owner.
const DocumentKeysLevel = 6

// QuotaLevel is the format level from which collections have quotas, a write can demand that its collection exists, and
// the collections that one owner creates are counted.
const QuotaLevel = 6

// DefaultQuotaLevel is the format level from which the collections that owners create can have a default quota.
const DefaultQuotaLevel = 7

// ByEmbedderLevel is the format level from which a write can store a vector as an embedder's.
const ByEmbedderLevel = 7

// PurgeLevel is the format level that a purge needs in all shards.
const PurgeLevel = 6

// StagingLevel is the format level from which a put may be larger than a log entry.
const StagingLevel = 7

// CloseOnAdoptionLevel is the format level from which a recovered default shard closes again when it adopts a catalog.
const CloseOnAdoptionLevel = 7

// ReleaseCheckLevel is the format level from which the creation of an id reassignment checks that the id is free.
const ReleaseCheckLevel = 7

// RenewalLevel is the format level from which a document records when a put has replaced its text.
const RenewalLevel = 7

// ModelSettingsLevel is the format level from which the name of a local model has a fingerprint of its settings too,
// and its vectors are made with all of them. From this level, a shard also records the model of vectors that move in.
const ModelSettingsLevel = 7

// PointIndexesLevel is the format level from which a collection records the indexes that Qdrant's API lists.
const PointIndexesLevel = 8

// ComposedLevel is the format level from which a snippet records that its text was composed (Unicode NFC) for the
// embedder, and the vectors of decomposed text are replaced.
const ComposedLevel = 8

// GenerationsLevel is the format level from which a collection keeps its old vectors while a new model embeds its
// texts.
const GenerationsLevel = 10

// BackdatedLevel is the format level from which a copy of a document, such as one imported from an export, can keep the
// time at which its original was last saved.
const BackdatedLevel = 10

// CatalogLevel is the format level from which the catalog records the level of all shards. Once it does, routers set
// Place.After and Place.InOwnerSlot.
const CatalogLevel = 10

// LargeMetadataLevel is the format level from which a document's metadata may be larger than 64 KiB.
const LargeMetadataLevel = 12

// newestLevel is the level at which all fields may be used.
var newestLevel = slices.Max(slices.Collect(maps.Values(newFields)))

// needsCheck reports whether a command may have fields that are newer than a format level. Once an upgrade is finished,
// that spares commands the walk over their encoded bytes.
func needsCheck(level uint32) bool { return level < newestLevel }

// levelOf returns the level that brought a field.
func levelOf(field protoreflect.FieldDescriptor) uint32 { return max(1, newFields[field.FullName()]) }

// checkLevel returns ErrLevel if an encoded command has fields that came after a level.
func checkLevel(encoded []byte, level uint32) error {
	if err := entryShape().fields[entryCommandsField].sub.check(encoded, level); err != nil {
		return fmt.Errorf("command: %w (format level %d, %v)", ErrLevel, level, err)
	}
	return nil
}
