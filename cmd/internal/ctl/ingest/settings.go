package ingest

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// SettingsSuffix ends the name of the file with the settings of an export.
//
// An export has only documents. A collection that an import creates with the default settings would refuse two owners'
// documents with one id, and would have no quota. So if a collection has ids per owner, a quota or points, its settings
// go into a file beside the export, as the body of a PUT. Other collections get no such file, because their exports
// must stay importable into a cluster that lacks their embedder.
const SettingsSuffix = ".snipdb-settings"

// sharedID explains an owner_conflict. The usual cause is an export that has come without its settings, as on standard
// input.
const sharedID = "the id is taken by a document with another owner or none, and the collection's ids are global. " +
	"If owners share ids, as in the export of a collection with ids per owner, import into a new collection with " +
	"--ids per_owner"

// importSettings creates a missing collection with the settings beside the export, if there are any. Those of the flags
// take precedence. The quota is left to importQuota.
func (j *Job) importSettings(ctx context.Context, flags wire.CollectionInput) error {
	if info, err := os.Stat(j.Name); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	name := j.Name + SettingsSuffix
	if _, err := os.Stat(name); err != nil {
		return nil
	}
	_, _, err := j.Client.GetCollection(ctx, j.Collection, remote.Linearizable)
	if err == nil || remote.IsForbidden(err) {
		return nil // an existing collection keeps its settings, or the token may not choose them
	}
	if !remote.IsMissing(err) {
		return err
	}
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	var in wire.CollectionInput
	if err := remote.StrictJSON(text, &in); err != nil {
		return fmt.Errorf("%s is not the settings of a collection: %w", name, err)
	}
	in.IDs = cmp.Or(flags.IDs, in.IDs)
	in.Embedder = cmp.Or(flags.Embedder, in.Embedder)
	quota := in.Quota
	in.Quota = nil
	_, _, err = j.Client.PutCollection(ctx, j.Collection, in, client.IfAbsent())
	switch {
	case err == nil:
		j.quota = quota
		fmt.Fprintf(j.Stderr, "created the collection with the settings in %s\n", name)
	case !client.IsAlreadyExists(err): // if another client has just created it, it keeps its settings
		return fmt.Errorf("create the collection with the settings in %s: %w; to choose others, create it first",
			name, err)
	}
	return nil
}

// importQuota sets the quota of a collection that importSettings has created. It comes after the documents, because an
// owner may have more than the quota allows, and is set even if the import was interrupted.
func (j *Job) importQuota(ctx context.Context) error {
	if j.quota == nil {
		return nil
	}
	in := wire.CollectionInput{Quota: j.quota}
	_, _, err := j.Client.PutCollection(context.WithoutCancel(ctx), j.Collection, in, client.IfPresent())
	if err != nil {
		return fmt.Errorf("set the quota of %s: %w", display.Quota(j.quota), err)
	}
	j.quota = nil
	return nil
}
