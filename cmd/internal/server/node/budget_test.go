package node

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cluster/embedder/hub"
	"github.com/snipdb/snipdb/cmd/internal/settings"
)

func TestTheDefaultBudgetOfRocksDBFitsTheLimit(t *testing.T) {
	for _, row := range []struct {
		config Config
		want   int64
	}{
		{Config{Profile: "default", MemoryLimit: 4 << 30}, 1 << 30},
		{Config{Profile: "default", MemoryLimit: 512 << 20}, 256 << 20},
		{Config{Profile: "large", MemoryLimit: 4 << 30}, 2 << 30},
		{Config{Profile: "small", MemoryLimit: 100 << 20}, minMemoryBudget},
		{Config{Profile: "small", MemoryLimit: 512 << 20, Memory: 1 << 30}, 1 << 30},
	} {
		if got, err := row.config.storageOptions().MemoryBudget(); got != row.want || err != nil {
			t.Errorf("profile %s, limit %d: %d, %v", row.config.Profile, row.config.MemoryLimit, got, err)
		}
	}
}

// The warning comes before the weights are read, and names a limit with which there is none.
func TestANodeSaysWhatMemoryItNeeds(t *testing.T) {
	for name, row := range map[string]struct {
		config Config
		layers int
		warns  bool
	}{
		"defaults":      {layers: 2},
		"large model":   {layers: 5000, warns: true},
		"budget":        {config: Config{Memory: 1 << 30}, layers: 2, warns: true},
		"vector memory": {config: Config{VectorMemory: 512 << 20}, layers: 2, warns: true},
		"block cache":   {config: Config{RocksDBOptions: []string{"block_cache_bytes=1GiB"}}, layers: 2, warns: true},
	} {
		model := berttest.Encoder(1)
		model.Config()["num_hidden_layers"] = row.layers
		source, err := hub.Open(model.Write(t), hub.Options{})
		if err != nil {
			t.Fatal(err)
		}
		warning := func(limit uint64) (text string, needed uint64) {
			var log strings.Builder
			row.config.MemoryLimit = settings.Bytes(limit)
			s := &server{config: &row.config, log: slog.New(slog.NewTextHandler(&log, nil))}
			if err := s.reserveModelMemory(t.Context(), source); err != nil {
				t.Fatal(err)
			}
			return log.String(), s.config.neededMemory(s.modelMemory)
		}
		text, needed := warning(512 << 20)
		if strings.Contains(text, "needs more memory") != row.warns || (needed > 512<<20) != row.warns {
			t.Errorf("%s: needs %d bytes, and says %q", name, needed, text)
		}
		if text, _ := warning(needed); text != "" {
			t.Errorf("%s: with the limit that it asked for: %s", name, text)
		}
	}
}

// The budgets, the refusal of writes and the metric that doctor reads all follow memoryLimit.
func TestALowerLimitOfTheContainerApplies(t *testing.T) {
	for container, want := range map[uint64]uint64{0: 4 << 30, 8 << 30: 4 << 30, 512 << 20: 512 << 20} {
		var log strings.Builder
		config := &Config{MemoryLimit: 4 << 30, containerMemory: container}
		s := &server{config: config, log: slog.New(slog.NewTextHandler(&log, nil))}
		s.warnOfLowerContainerLimit()
		warned := strings.Contains(log.String(), "limit=512MiB")
		if got := config.memoryLimit(); got != want || warned != (want == container) {
			t.Errorf("in a container of %d bytes, the limit is %d, and the log says %q", container, got, log.String())
		}
	}
}
