package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"

	"github.com/snipdb/snipdb/cmd/internal/exportfile"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const noSettings = "the collection's settings, such as its analyzer, are not in the export"

// exportSettings saves the collection's settings beside the export in file, or prints the command that creates a
// collection with them. file is "" for standard output. c is nil if the settings can't be read, as with a token for one
// owner.
func (a *app) exportSettings(c *wire.Collection, file string) error {
	switch {
	case c == nil:
		fmt.Fprintln(a.stderr, noSettings)
		name := file + exportfile.SettingsSuffix
		if _, err := os.Stat(name); file != "" && err == nil {
			// Remove an earlier export's settings file, or an import would apply it to this export.
			return os.Remove(name)
		}
	case file != "":
		return exportfile.WriteSettings(file, c, a.stderr)
	case c.PointVector != nil: // "collection create" has no flag for it
		body, _ := json.Marshal(exportfile.Settings(c)) // can't fail for decoded JSON
		fmt.Fprintf(a.stderr, "the collection's settings are not in the export; before you import it elsewhere, send\n"+
			"  PUT /v1/collections/NAME %s\n", body)
	default:
		fmt.Fprintf(a.stderr, "the collection's settings are not in the export; before you import it elsewhere, run\n"+
			"  snipctl collection create NAME%s\n", settingsFlags(c))
	}
	return nil
}

// settingsFlags returns the flags of "collection create" for the settings that differ from the defaults. It always
// includes --embedder, because the target cluster may have a different default embedder.
func settingsFlags(c *wire.Collection) (flags string) {
	quota := cmp.Or(c.Quota, &wire.Quota{})
	for _, one := range []struct{ name, value, usual string }{
		{"analyzer", c.Analyzer, string(snippet.AnalyzerStandard)},
		{"metric", c.Metric, string(snippet.Cosine)},
		{"embedder", cmp.Or(exportfile.ServingEmbedder(c), `""`), ""},
		{"dimension", fmt.Sprint(c.Dimension), "0"},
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
