package storage

import (
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/internal/rocks"
)

func TestInvalidOptionsAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		o    Options
		want string
	}{
		"unknown option":       {Options{Overrides: map[string]string{"nope": "1"}}, "no such option"},
		"unknown family":       {Options{Overrides: map[string]string{"nope.block_size": "1"}}, "no column family"},
		"default is no family": {Options{Overrides: map[string]string{"default.block_size": "8KiB"}}, "no column family"},
		"not of a family":      {Options{Overrides: map[string]string{"docs.max_background_jobs": "4"}}, "not an option of a column family"},
		"not a number":         {Options{Overrides: map[string]string{"max_background_jobs": "many"}}, "must be a number"},
		"not a number but NaN": {Options{Overrides: map[string]string{"bloom_bits_per_key": "NaN"}}, "must be a number"},
		"too small":            {Options{Overrides: map[string]string{"block_size": "16"}}, "must be 1KiB to 16MiB"},
		"too large":            {Options{Overrides: map[string]string{"write_buffer_size": "64TiB"}}, "must be"},
		"overflow":             {Options{Overrides: map[string]string{"write_buffer_size": "9999999999999TiB"}}, "must be a number"},
		"negative":             {Options{Overrides: map[string]string{"block_size": "-1"}}, "must be"},
		"not a word":           {Options{Overrides: map[string]string{"compression": "gzip"}}, "must be one of bz2"},
		"not a bool":           {Options{Overrides: map[string]string{"partition_filters": "perhaps"}}, "must be true or false"},
		"profile":              {Options{Profile: "huge"}, "must be small, default or large"},
		"memory":               {Options{MemoryBytes: 1}, "at least 64MiB"},
		"triggers":             {Options{Overrides: map[string]string{"level0_stop_writes_trigger": "2"}}, "must not be above"},
		"pending":              {Options{Overrides: map[string]string{"docs.hard_pending_compaction_bytes_limit": "1MiB"}}, "must not be above"},
		"zero cache":           {Options{Overrides: map[string]string{"block_cache_bytes": "0"}}, "must be 4MiB"},
	} {
		if err := c.o.Validate(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want something with %q", name, err, c.want)
		}
	}
	// One error has all problems.
	err := Options{Profile: "huge", Overrides: map[string]string{"a": "", "b": ""}}.Validate()
	if n := strings.Count(err.Error(), "storage:"); n != 3 {
		t.Errorf("%d problems in %q, want 3", n, err)
	}
}

func TestMemoryBudgetIsSplitUnlessOverridden(t *testing.T) {
	eff := Options{MemoryBytes: 1000 << 20}.Effective()
	if got := eff["block_cache_bytes"]; got != (OptionValue{Value: "500MiB", Source: "memory budget"}) {
		t.Errorf("block cache %+v", got)
	}
	if got := eff["write_buffer_manager_bytes"]; got != (OptionValue{Value: "450MiB", Source: "memory budget"}) {
		t.Errorf("memtables %+v", got)
	}
	eff = Options{MemoryBytes: 1000 << 20, Overrides: map[string]string{"block_cache_bytes": "64MiB"}}.Effective()
	if got := eff["block_cache_bytes"]; got != (OptionValue{Value: "64MiB", Source: "override"}) {
		t.Errorf("block cache %+v", got)
	}
	// A general override also replaces the profile's value for a family.
	eff = Options{Overrides: map[string]string{"write_buffer_size": "1MiB"}}.Effective()
	if got, ok := eff["embeddings.write_buffer_size"]; ok {
		t.Errorf("embeddings have %+v of their own", got)
	}
}

func TestEffectiveOptionsNameTheirSource(t *testing.T) {
	o := Options{Profile: Small, ProfileSource: "file", MemoryBytes: 128 << 20, MemorySource: "environment",
		Overrides:      map[string]string{"block_size": "8KiB", "max_open_files": "100"},
		OverrideSource: map[string]string{"block_size": "flag"}}
	eff := o.Effective()
	for name, want := range map[string]OptionValue{
		"profile":             {Value: "small", Source: "file"},
		"memory_bytes":        {Value: "128MiB", Source: "environment"},
		"block_size":          {Value: "8KiB", Source: "flag"},
		"max_open_files":      {Value: "100", Source: "override"},
		"block_cache_bytes":   {Value: "64MiB", Source: "memory budget"},
		"max_background_jobs": {Value: "2", Source: "profile small"},
	} {
		if eff[name] != want {
			t.Errorf("%s is %+v, want %+v", name, eff[name], want)
		}
	}
	// A source without a value is ignored.
	eff = Options{ProfileSource: "flag", MemorySource: "default"}.Effective()
	if eff["profile"] != (OptionValue{Value: "default", Source: "default"}) ||
		eff["memory_bytes"] != (OptionValue{Value: "1GiB", Source: "profile default"}) {
		t.Errorf("unset: %+v and %+v", eff["profile"], eff["memory_bytes"])
	}
	for name, v := range (Options{Profile: rocks.Large}).Effective() {
		if v.Source == "" || v.Source == "set" {
			t.Errorf("%s is from %q", name, v.Source)
		}
	}
}
