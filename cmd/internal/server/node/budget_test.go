package node

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cluster/embedder/hub"
	"github.com/snipdb/snipdb/cmd/internal/server/memory"
	"github.com/snipdb/snipdb/cmd/internal/settings"
	"github.com/snipdb/snipdb/storage"
)

func TestTheDefaultBudgetsAddUpToLessThanTheGate(t *testing.T) {
	for _, profile := range []string{"small", "default", "large"} {
		for limit := int64(256 << 20); limit <= 64<<30; limit += limit / 2 {
			for _, models := range []int64{0, (limit - 256<<20) / 3} {
				c := Config{Profile: profile}
				b := c.divideMemory(limit, models)
				o := c.storageOptionsWith(b)
				rocksDB, err := o.MemoryBudget()
				sum := baseMemory + models + b.bodies + b.requests + rocksDB + o.SearchBytes() + o.RowCacheBytes()
				if err != nil || sum > memory.Gate(limit) {
					t.Errorf("profile %s, limit %d, models %d: %+v makes %d, %v", profile, limit, models, b, sum, err)
				}
			}
		}
	}
}

func TestTheDivisionOfMemory(t *testing.T) {
	for name, row := range map[string]struct {
		config                          Config
		limit, models, rocksDB, vectors int64 // in MiB
	}{
		"a large node has its profile's budget": {Config{}, 4096, 0, 1024, 1024},
		"RocksDB gives way first":               {Config{}, 512, 0, 94, 128},
		"also to a model":                       {Config{}, 1024, 100, 152, 256},
		"then vectors do":                       {Config{}, 256, 0, 65, 27},
		"too little for the minimums":           {Config{}, 100, 0, 64, 10},
		"explicit memory":                       {Config{Memory: 1 << 30}, 512, 0, 1024, 51},
		"explicit vector memory":                {Config{VectorMemory: 64 << 20}, 512, 0, 202, 64},
		"RocksDB keeps an eighth":               {Config{VectorMemory: 2 << 30}, 4096, 0, 512, 2048},
		"both explicit":                         {Config{Memory: 1 << 30, VectorMemory: 1 << 30}, 512, 100, 1024, 1024},
	} {
		o := row.config.storageOptionsWith(row.config.divideMemory(row.limit<<20, row.models<<20))
		rocksDB, err := o.MemoryBudget()
		if rocksDB != row.rocksDB<<20 || o.VectorBytes != row.vectors<<20 || err != nil {
			t.Errorf("%s: RocksDB gets %d MiB, and vectors %d: %v", name, rocksDB>>20, o.VectorBytes>>20, err)
		}
	}
}

// limitedStore records the limits that it gets.
type limitedStore struct {
	memory.Store
	limits storage.MemoryLimits
}

func (s *limitedStore) SetMemoryLimits(l storage.MemoryLimits) error {
	s.limits = l
	return nil
}

// The node warns before it reads the model's weights. With the limit that the warning recommends, it no longer warns.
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
			store := &limitedStore{}
			s.governor = memory.Start(0, store, s.cacheBudget(), s.log)
			defer s.governor.Close()
			if err := s.reserveModelMemory(t.Context(), source); err != nil {
				t.Fatal(err)
			}
			if b := s.budget(); store.limits.MemoryBytes != b.rocksDB || store.limits.VectorBytes != b.vectors {
				t.Errorf("%s: the model leaves %+v, and the store has %+v", name, b, store.limits)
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
