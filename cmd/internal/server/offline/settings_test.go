package offline

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestStorageIsOpenedWithinTheNodesMemoryLimit(t *testing.T) {
	const limit = 384 << 20
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "snipdb.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for name, c := range map[string]struct {
		flags           nodeFlags
		variable, value string
		warns           bool
	}{
		"the file":            {flags: nodeFlags{config: file("memory-limit: 384MiB")}},
		"the flag":            {flags: nodeFlags{config: file("memory-limit: 64GiB"), memoryLimit: limit}},
		"the variable":        {variable: "SNIPDB_MEMORY_LIMIT", value: "384MiB"},
		"the variable's file": {variable: "SNIPDB_CONFIG", value: file("memory-limit: 384MiB")},
		"beside a mistake":    {flags: nodeFlags{config: file("memory-limit: 384MiB\nprofile: tiny")}, warns: true},
	} {
		t.Run(name, func(t *testing.T) {
			if c.variable != "" {
				t.Setenv(c.variable, c.value)
			}
			var warnings strings.Builder
			config := c.flags.storageSettings(&warnings)
			if warned := warnings.Len() > 0; warned != c.warns {
				t.Errorf("the warnings are %q", warnings.String())
			}
			store, err := config.OpenOffline(t.TempDir(), quiet(t.Output()))
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			stats, err := store.Stats()
			if got := stats.Filters.LimitBytes; err != nil || got == 0 || got > limit/4 {
				t.Errorf("the filter indexes may take %d bytes: %v", got, err)
			}
			budget, err := config.OfflineOptions(nil).MemoryBudget()
			if err != nil || budget > limit/2 {
				t.Errorf("RocksDB may take %d bytes: %v", budget, err)
			}
		})
	}
}
