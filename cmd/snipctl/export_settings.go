package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// An export has only documents. A collection that an import creates with the default settings would refuse two owners'
// documents with one id, and would have no quota. So if a collection has ids per owner or a quota, its settings go into
// a file beside the export, as the body of a PUT. Other collections get no such file, because their exports must stay
// importable into a cluster that lacks their embedder.
const settingsSuffix = ".snipdb-settings"

const noSettings = "the collection's settings, such as its analyzer, are not in the export"

// exportSettings saves the collection's settings beside the export in file, or prints the command that creates a
// collection with them. file is "" for standard output. c is nil if the settings can't be read, as with a token for one
// owner.
func (a *app) exportSettings(c *wire.Collection, file string) error {
	name := file + settingsSuffix
	if file != "" && c != nil && (c.IDs == wire.IDsPerOwner || c.Quota != nil) {
		err := writeFile(name, func(w io.Writer) error { return json.NewEncoder(w).Encode(settingsOf(c)) })
		if err == nil {
			fmt.Fprintf(a.stderr, "the collection's settings are in %s; keep it beside the export\n", name)
		}
		return err
	}
	if c == nil {
		fmt.Fprintln(a.stderr, noSettings)
	} else if flags := settingsFlags(c); flags != "" {
		fmt.Fprintf(a.stderr, "the collection's settings are not in the export; before you import it elsewhere, run\n"+
			"  snipctl collection create NAME%s\n", flags)
	}
	if _, err := os.Stat(name); file != "" && err == nil {
		return os.Remove(name) // it is that of an earlier export
	}
	return nil
}

func settingsOf(c *wire.Collection) wire.CollectionInput {
	in := wire.CollectionInput{
		IDs: &c.IDs, Quota: c.Quota, Analyzer: &c.Analyzer, Metric: &c.Metric, Embedder: &c.Embedder,
		Approximate: &c.Approximate, Alpha: &c.Alpha, Rerank: &c.Rerank,
	}
	if c.Dimension > 0 {
		in.Dimension = &c.Dimension
	}
	return in
}

// settingsFlags returns the flags of "collection create" for the settings that differ from the defaults.
func settingsFlags(c *wire.Collection) (flags string) {
	quota := cmp.Or(c.Quota, &wire.Quota{})
	for _, one := range []struct{ name, value, usual string }{
		{"analyzer", c.Analyzer, string(snippet.AnalyzerStandard)},
		{"metric", c.Metric, string(snippet.Cosine)},
		{"embedder", c.Embedder, ""},
		{"alpha", fmt.Sprint(c.Alpha), "0"},
		{"ids", cmp.Or(c.IDs, wire.IDsGlobal), wire.IDsGlobal},
		{"quota-documents", fmt.Sprint(quota.Documents), "0"},
		{"quota-bytes", fmt.Sprint(quota.Bytes), "0"},
	} {
		if one.value != one.usual {
			flags += fmt.Sprintf(" --%s %s", one.name, one.value)
		}
	}
	if c.Approximate {
		flags += " --approximate"
	}
	if c.Rerank {
		flags += " --rerank"
	}
	return flags
}

// importSettings creates a missing collection with the settings beside the export, if there are any. Those of the flags
// take precedence. The quota is left to importQuota.
func (j *importJob) importSettings(ctx context.Context, flags wire.CollectionInput) error {
	if info, err := os.Stat(j.name); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	name := j.name + settingsSuffix
	if _, err := os.Stat(name); err != nil {
		return nil
	}
	if _, _, err := j.cl.GetCollection(ctx, j.collection, remote.Linearizable); err == nil || remote.IsForbidden(err) {
		return nil // it keeps its settings, or the token may not choose them
	} else if !remote.IsMissing(err) {
		return err
	}
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	var in wire.CollectionInput
	if err := strictJSON(text, &in); err != nil {
		return fmt.Errorf("%s is not the settings of a collection: %w", name, err)
	}
	in.IDs, in.Embedder = cmp.Or(flags.IDs, in.IDs), cmp.Or(flags.Embedder, in.Embedder)
	quota := in.Quota
	in.Quota = nil
	switch _, _, err := j.cl.PutCollection(ctx, j.collection, in, client.IfAbsent()); {
	case err == nil:
		j.quota = quota
		fmt.Fprintf(j.app.stderr, "created the collection with the settings in %s\n", name)
	case !client.IsAlreadyExists(err):
		return fmt.Errorf("create the collection with the settings in %s: %w; to choose others, create it first",
			name, err)
	}
	return nil
}

// importQuota sets the quota of a collection that importSettings has created. It comes after the documents, because an
// owner may have more than the quota allows, and is set even if the import was interrupted.
func (j *importJob) importQuota(ctx context.Context) error {
	if j.quota == nil {
		return nil
	}
	in := wire.CollectionInput{Quota: j.quota}
	if _, _, err := j.cl.PutCollection(context.WithoutCancel(ctx), j.collection, in, client.IfPresent()); err != nil {
		return fmt.Errorf("set the quota of %s: %w", quotaText(j.quota), err)
	}
	j.quota = nil
	return nil
}
