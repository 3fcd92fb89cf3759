package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/snipdb/snipdb/cmd/internal/ctl/ingest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const noSettings = "the collection's settings, such as its analyzer, are not in the export"

// exportSettings saves the collection's settings beside the export in file, or prints the command that creates a
// collection with them. file is "" for standard output. c is nil if the settings can't be read, as with a token for one
// owner.
func (a *app) exportSettings(c *wire.Collection, file string) error {
	name := file + ingest.SettingsSuffix
	if file != "" && needsSettingsFile(c) {
		err := writeFile(name, 0, func(w io.Writer) error { return json.NewEncoder(w).Encode(settingsOf(c)) })
		if err == nil {
			fmt.Fprintf(a.stderr, "the collection's settings are in %s; keep it beside the export\n", name)
		}
		return err
	}
	if c == nil {
		fmt.Fprintln(a.stderr, noSettings)
	} else if c.PointVector != nil { // "collection create" has no flag for it
		body, _ := json.Marshal(settingsOf(c)) // can't fail for decoded JSON
		fmt.Fprintf(a.stderr, "the collection's settings are not in the export; before you import it elsewhere, send\n"+
			"  PUT /v1/collections/NAME %s\n", body)
	} else if flags := settingsFlags(c); flags != "" {
		fmt.Fprintf(a.stderr, "the collection's settings are not in the export; before you import it elsewhere, run\n"+
			"  snipctl collection create NAME%s\n", flags)
	}
	if _, err := os.Stat(name); file != "" && err == nil {
		return os.Remove(name) // an import would apply an earlier export's settings to this export
	}
	return nil
}

// needsSettingsFile reports whether an export of c might not fit into a collection with the default settings. The
// import must then create the collection from a file of settings. c may be nil.
func needsSettingsFile(c *wire.Collection) bool {
	if c == nil {
		return false
	}
	return c.IDs == wire.IDsPerOwner || c.Quota != nil || c.PointVector != nil
}

func settingsOf(c *wire.Collection) wire.CollectionInput {
	in := wire.CollectionInput{
		IDs: &c.IDs, Quota: c.Quota, Analyzer: &c.Analyzer, Metric: &c.Metric, Embedder: &c.Embedder,
		Approximate: &c.Approximate, Alpha: &c.Alpha, Rerank: &c.Rerank, PointVector: c.PointVector,
		PointIndexes: c.PointIndexes,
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
