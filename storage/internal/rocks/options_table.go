package rocks

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// The kinds of an option's value.
const (
	kindInt = iota
	kindBytes
	kindBool
	kindFloat
	kindCompression
)

// What an option belongs to.
const (
	scopeFamily  = iota // each column family may have its own
	scopeDB             // the whole database
	scopeProcess        // shared by the databases of the process
	scopeTable          // as scopeFamily, but not one of RocksDB's options by that name; see applyTable
)

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
	// tib is an upper bound for sizes: anything above is a mistyped unit.
	tib = 1 << 40
)

// optionSpec describes one option. deploy/manual/reference/ROCKSDB.md says what each is for.
type optionSpec struct {
	name     string
	scope    int
	kind     int
	def      [3]string // for the profiles small, default, large
	min, max float64
}

// same is a default that all profiles share.
func same(v string) [3]string { return [3]string{v, v, v} }

// ofBudget is the end of a default that is a share of the memory budget.
const ofBudget = " % of the memory budget"

// optionSpecs is the table of all options. Their names are RocksDB's own where it has one.
var optionSpecs = []optionSpec{
	{"block_cache_bytes", scopeProcess, kindBytes, same(strconv.Itoa(cachePercent) + ofBudget), 4 * mib, tib},
	{"write_buffer_manager_bytes", scopeProcess, kindBytes, same(strconv.Itoa(memtablePercent) + ofBudget), 4 * mib, tib},
	{"rate_limiter_bytes_per_sec", scopeProcess, kindBytes, [3]string{"128MiB", "256MiB", "1GiB"}, 0, tib},

	{"max_background_jobs", scopeDB, kindInt, [3]string{"2", "4", "8"}, 2, 64},
	{"max_subcompactions", scopeDB, kindInt, [3]string{"1", "2", "4"}, 1, 32},
	{"max_total_wal_size", scopeDB, kindBytes, [3]string{"64MiB", "256MiB", "1GiB"}, mib, tib},
	{"max_open_files", scopeDB, kindInt, [3]string{"512", "4096", "-1"}, -1, 1 << 20},
	{"compaction_readahead_size", scopeDB, kindBytes, same("2MiB"), 0, gib},
	{"use_direct_io_for_flush_and_compaction", scopeDB, kindBool, same("false"), 0, 1},

	{"write_buffer_size", scopeFamily, kindBytes, [3]string{"8MiB", "32MiB", "128MiB"}, 64 * kib, 16 * gib},
	{"max_write_buffer_number", scopeFamily, kindInt, [3]string{"3", "4", "6"}, 2, 64},
	{"level0_file_num_compaction_trigger", scopeFamily, kindInt, same("4"), 1, 1000},
	{"level0_slowdown_writes_trigger", scopeFamily, kindInt, [3]string{"20", "24", "32"}, 1, 1000},
	{"level0_stop_writes_trigger", scopeFamily, kindInt, [3]string{"36", "40", "48"}, 1, 1000},
	{"soft_pending_compaction_bytes_limit", scopeFamily, kindBytes, [3]string{"8GiB", "32GiB", "128GiB"}, mib, tib},
	{"hard_pending_compaction_bytes_limit", scopeFamily, kindBytes, [3]string{"32GiB", "128GiB", "512GiB"}, mib, tib},
	{"target_file_size_base", scopeFamily, kindBytes, [3]string{"16MiB", "64MiB", "128MiB"}, 64 * kib, 16 * gib},
	{"max_bytes_for_level_base", scopeFamily, kindBytes, [3]string{"16MiB", "16MiB", "64MiB"}, 64 * kib, tib},
	{"compression", scopeFamily, kindCompression, same("lz4"), 0, 0},
	{"bottommost_compression", scopeFamily, kindCompression, same("zstd"), 0, 0},
	{"min_blob_size", scopeFamily, kindBytes, same("512"), 0, gib},
	{"blob_file_size", scopeFamily, kindBytes, [3]string{"64MiB", "256MiB", "256MiB"}, 64 * kib, 64 * gib},
	{"blob_garbage_collection_age_cutoff", scopeFamily, kindFloat, same("0"), 0, 1},
	{"blob_garbage_collection_force_threshold", scopeFamily, kindFloat, same("0.5"), 0, 1},
	{"block_size", scopeTable, kindBytes, same("16KiB"), kib, 16 * mib},
	{"bloom_bits_per_key", scopeTable, kindFloat, same("10"), 0, 64},
	{"partition_filters", scopeTable, kindBool, [3]string{"false", "true", "true"}, 0, 1},
}

// familyDefaults are profile values that differ for one column family.
var familyDefaults = map[string][3]string{
	"embeddings.write_buffer_size":   {"16MiB", "64MiB", "256MiB"},
	"snippet_text.write_buffer_size": {"16MiB", "64MiB", "256MiB"},
	"meta.write_buffer_size":         {"4MiB", "8MiB", "16MiB"},
}

// specByName finds an option of the table.
var specByName = func() map[string]*optionSpec {
	m := make(map[string]*optionSpec, len(optionSpecs))
	for i := range optionSpecs {
		m[optionSpecs[i].name] = &optionSpecs[i]
	}
	return m
}()

// perFamily reports whether "family.name" is accepted as well.
func (s *optionSpec) perFamily() bool { return s.scope == scopeFamily || s.scope == scopeTable }

// OptionDefault is an option with its value in each profile.
type OptionDefault struct{ Name, Small, Default, Large string }

// OptionDefaults lists all options, in the order of deploy/manual/reference/ROCKSDB.md.
func OptionDefaults() []OptionDefault {
	var list []OptionDefault
	for _, s := range optionSpecs {
		list = append(list, OptionDefault{s.name, s.def[0], s.def[1], s.def[2]})
	}
	return list
}

// compressions are our names for RocksDB's.
var compressions = map[string]string{
	"none": "kNoCompression", "snappy": "kSnappyCompression", "zlib": "kZlibCompression", "bz2": "kBZip2Compression",
	"lz4": "kLZ4Compression", "lz4hc": "kLZ4HCCompression", "zstd": "kZSTD",
}

// parse reads a value.
func (s *optionSpec) parse(text string) (setting, error) {
	v := setting{text: strings.TrimSpace(text)}
	var n int64
	var err error
	switch s.kind {
	case kindBool:
		on, err := strconv.ParseBool(v.text)
		if err != nil {
			return setting{}, fmt.Errorf("must be true or false, it is %q", text)
		}
		v.text = strconv.FormatBool(on)
		v.rocks = v.text
		return v, nil
	case kindCompression:
		v.rocks = compressions[v.text]
		if v.rocks == "" {
			return setting{}, fmt.Errorf("must be one of %s, it is %q",
				strings.Join(slices.Sorted(maps.Keys(compressions)), ", "), text)
		}
		return v, nil
	case kindFloat:
		v.num, err = strconv.ParseFloat(v.text, 64)
	case kindInt:
		n, err = strconv.ParseInt(v.text, 10, 64)
		v.num = float64(n)
	case kindBytes:
		n, err = parseBytes(v.text)
		v.num = float64(n)
		v.text = formatBytes(n)
	}
	if err != nil || math.IsNaN(v.num) {
		return setting{}, fmt.Errorf("must be a number, it is %q", text)
	}
	if v.num < s.min || v.num > s.max {
		return setting{}, fmt.Errorf("must be %s to %s, it is %s", s.bound(s.min), s.bound(s.max), v.text)
	}
	v.rocks = strconv.FormatFloat(v.num, 'f', -1, 64)
	return v, nil
}
func (s *optionSpec) bound(x float64) string {
	if s.kind == kindBytes {
		return formatBytes(int64(x))
	}
	return strconv.FormatFloat(x, 'g', -1, 64)
}

// byteUnits are the units of a size; the letters alone mean the same.
var byteUnits = []struct {
	suffix string
	shift  uint
}{{"kib", 10}, {"mib", 20}, {"gib", 30}, {"tib", 40}, {"k", 10}, {"m", 20}, {"g", 30}, {"t", 40}, {"b", 0}}

// parseBytes reads a size: digits with an optional unit, "64MiB".
func parseBytes(text string) (int64, error) {
	number := strings.ToLower(strings.TrimSpace(text))
	shift := uint(0)
	for _, u := range byteUnits {
		if rest, ok := strings.CutSuffix(number, u.suffix); ok {
			number = strings.TrimSpace(rest)
			shift = u.shift
			break
		}
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return 0, err
	}
	if n < 0 || n > math.MaxInt64>>shift {
		return 0, strconv.ErrRange
	}
	return n << shift, nil
}

// formatBytes writes a size with the largest unit that divides it.
func formatBytes(n int64) string {
	for _, u := range []struct {
		suffix string
		shift  uint
	}{{"TiB", 40}, {"GiB", 30}, {"MiB", 20}, {"KiB", 10}} {
		if n != 0 && n&(1<<u.shift-1) == 0 {
			return strconv.FormatInt(n>>u.shift, 10) + u.suffix
		}
	}
	return strconv.FormatInt(n, 10)
}
