package storage

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/snipdb/snipdb/storage/search/searchqueue"
)

// Profile is a set of RocksDB options for a size of machine.
type Profile string

// The profiles.
const (
	// Small is for development machines and containers: 256 MiB of memory.
	Small Profile = "small"
	// Default is for 2 to 8 cores: 1 GiB of memory.
	Default Profile = "default"
	// Large is for dedicated servers with fast disks: 4 GiB of memory.
	Large Profile = "large"
)

// profileIndex is a profile's index in optionSpec.def.
var profileIndex = map[Profile]int{Small: 0, Default: 1, Large: 2}

// profileMemory is a profile's memory budget in bytes.
var profileMemory = map[Profile]int64{Small: 256 << 20, Default: 1 << 30, Large: 4 << 30}

// The split of the memory budget in percent. The rest is for what RocksDB doesn't count:
// open files, blocks in use above a full cache, compaction buffers.
const (
	cachePercent    = 50
	memtablePercent = 45
)

// minMemoryBytes is the smallest budget. With less, the memtables of seven column families
// would be flushed all the time.
const minMemoryBytes = 64 << 20

// defaultCloseTimeout is how long Close waits for pinned views.
const defaultCloseTimeout = 30 * time.Second

// Options configure a database. They are fixed once it is open, except for those that Store.SetMemoryLimits changes.
type Options struct {
	// Profile chooses the defaults; empty means Default.
	Profile Profile
	// MemoryBytes is RocksDB's memory budget in this process: 50 % for the block cache, 45 %
	// for memtables. 0 means the profile's; the minimum is 64 MiB.
	MemoryBytes int64
	// VectorBytes limits the vectors that searches cache. They are in Go's memory, in addition
	// to MemoryBytes. 0 means a quarter of the profile's memory. The text index caches an eighth
	// as much in addition, but at least 16 MiB.
	VectorBytes int64
	// SegmentSnippets is how many new snippets the text index keeps in memory before it writes a segment. 0 means
	// 16,384, and up to 65,536 in a burst of writes. A higher value makes writes cheaper but a restart slower, because
	// a restart reads the texts that aren't in a segment yet.
	SegmentSnippets int
	// Overrides sets single options by name ("block_size"), or for one
	// column family ("embeddings.min_blob_size"). OptionDefaults lists the names.
	Overrides map[string]string
	// NoStateHash writes rows without counting them in the state hash. Tests simulate a
	// damaged disk with it: the database then fails its verification.
	NoStateHash bool
	// OverrideSource says where each override came from ("flag", "environment", "file"). It
	// is shown with the effective options.
	OverrideSource map[string]string
	// ProfileSource, MemorySource and VectorSource say the same for Profile, MemoryBytes and
	// VectorBytes.
	ProfileSource, MemorySource, VectorSource string
	// DiskLowBytes is the free disk space below which writes are refused. Cache files are written only while
	// twice as much is free.
	DiskLowBytes int64
	// Logger gets slow and rare events; nil discards them.
	Logger *slog.Logger
	// ReadOnly opens without a lock and without any change on disk.
	ReadOnly bool
	// CloseTimeout bounds how long Close waits for pinned views; 0 is 30 s.
	CloseTimeout time.Duration
	// NewSearchQueue makes a queue that lets permits searches run at once, and up to reserve more for owners who
	// hold few permits. NewShared calls it for the queues of searches, lists and counts, and Open for those of the
	// searches that scan many vectors. With nil, searches wait in the order of their arrival, without a reserve, and
	// lists and counts don't wait.
	NewSearchQueue func(permits, reserve int) SearchQueue
}

// SearchQueue is a semaphore that decides which of the waiting searches runs next.
type SearchQueue = searchqueue.Queue

// DefaultOptions returns the options of the profile "default".
func DefaultOptions() Options { return Options{Profile: Default} }

// OptionValue is an effective option and where it came from.
type OptionValue struct{ Value, Source string }

// Validate returns all problems of the options, joined.
func (o Options) Validate() error {
	_, err := o.resolve()
	return err
}

// Effective returns the options of a database opened with o, by name. A column family that
// differs has its own entry ("embeddings.write_buffer_size"). Invalid options are left out.
func (o Options) Effective() map[string]OptionValue {
	r, _ := o.resolve()
	out := make(map[string]OptionValue, len(optionSpecs)+16)
	for _, s := range optionSpecs {
		general := r.value(s.name, -1)
		out[s.name] = OptionValue{Value: general.text, Source: general.source}
		if !s.perFamily() {
			continue
		}
		for cf := range familyCount {
			if v := r.value(s.name, cf); v.text != general.text {
				out[familyName(cf)+"."+s.name] = OptionValue{Value: v.text, Source: v.source}
			}
		}
	}
	out["profile"] = OptionValue{Value: string(r.profile), Source: r.profileSource}
	out["memory_bytes"] = OptionValue{Value: formatBytes(r.memory), Source: r.memorySource}
	out["vector_bytes"] = OptionValue{Value: formatBytes(o.vectorBytes()), Source: cmp.Or(o.VectorSource, r.from())}
	return out
}

func (o Options) vectorBytes() int64 {
	if o.VectorBytes > 0 {
		return o.VectorBytes
	}
	return profileMemory[cmp.Or(o.Profile, Default)] / 4
}

func (o Options) closeTimeout() time.Duration { return cmp.Or(o.CloseTimeout, defaultCloseTimeout) }

func (o Options) logger() *slog.Logger { return cmp.Or(o.Logger, slog.New(slog.DiscardHandler)) }

// unknownSource is the source of values without one.
const unknownSource = "override"

// setting is the value of one option with its source.
type setting struct {
	text   string // for people
	rocks  string // for RocksDB
	source string
	num    float64
}

// resolved are options with every value parsed.
type resolved struct {
	profile       Profile
	profileSource string
	memory        int64
	memorySource  string
	overrides     map[string]setting
}

// resolve parses and checks the options. With an error, the result has the valid ones.
func (o Options) resolve() (*resolved, error) {
	r := &resolved{
		profile:       o.Profile,
		profileSource: cmp.Or(o.ProfileSource, unknownSource),
		memory:        o.MemoryBytes,
		memorySource:  cmp.Or(o.MemorySource, unknownSource),
		overrides:     map[string]setting{},
	}
	var problems []error
	if r.profile == "" {
		r.profile, r.profileSource = Default, "default"
	}
	if _, ok := profileIndex[r.profile]; !ok {
		problems = append(problems,
			fmt.Errorf("storage: option profile must be small, default or large, it is %q", o.Profile))
		r.profile, r.profileSource = Default, "default"
	}
	if r.memory == 0 {
		r.memory, r.memorySource = profileMemory[r.profile], r.from()
	}
	if r.memory < minMemoryBytes {
		problems = append(problems, fmt.Errorf("storage: option memory must be at least %s, it is %d bytes",
			formatBytes(minMemoryBytes), o.MemoryBytes))
		r.memory, r.memorySource = profileMemory[r.profile], r.from()
	}
	for _, name := range slices.Sorted(maps.Keys(o.Overrides)) {
		spec, err := findSpec(name)
		if err == nil {
			var v setting
			if v, err = spec.parse(o.Overrides[name]); err == nil {
				v.source = cmp.Or(o.OverrideSource[name], unknownSource)
				r.overrides[name] = v
				continue
			}
		}
		problems = append(problems, fmt.Errorf("storage: option %s: %w", name, err))
	}
	if len(problems) == 0 {
		problems = append(problems, r.check())
	}
	return r, errors.Join(problems...)
}

func (r *resolved) from() string { return "profile " + string(r.profile) }

// check compares options that depend on each other.
func (r *resolved) check() error {
	var problems []error
	for cf := range familyCount {
		for _, pair := range [][2]string{
			{"level0_file_num_compaction_trigger", "level0_slowdown_writes_trigger"},
			{"level0_slowdown_writes_trigger", "level0_stop_writes_trigger"},
			{"soft_pending_compaction_bytes_limit", "hard_pending_compaction_bytes_limit"},
		} {
			if low, high := r.value(pair[0], cf), r.value(pair[1], cf); low.num > high.num {
				problems = append(problems, fmt.Errorf("storage: options of %s: %s (%s) must not be above %s (%s)",
					familyName(cf), pair[0], low.text, pair[1], high.text))
			}
		}
	}
	return errors.Join(problems...)
}

// value returns the value of an option for a column family or, with cf < 0, in general.
// The first of these wins: an override for the family, a general override, the profile's
// value for the family, the profile's general value.
func (r *resolved) value(name string, cf int) setting {
	s := specByName[name]
	def, source := s.def, r.from()
	if cf >= 0 {
		own := familyName(cf) + "." + name
		if v, ok := r.overrides[own]; ok {
			return v
		}
		if own, ok := familyDefaults[own]; ok {
			def = own
		}
	}
	if v, ok := r.overrides[name]; ok {
		return v
	}
	text := def[profileIndex[r.profile]]
	if share, ok := strings.CutSuffix(text, ofBudget); ok {
		percent, _ := strconv.ParseInt(share, 10, 64)
		text, source = formatBytes(r.memory*percent/100), "memory budget"
	}
	if adapted, reason := r.adaptDefault(name, cf, text); reason != "" {
		text, source = adapted, reason
	}
	v, err := s.parse(text)
	if err != nil { // a mistake in the table, which TestProfilesAreValid finds
		panic(fmt.Sprintf("storage: the default of option %s is wrong: %v", name, err))
	}
	v.source = source
	return v
}

// adaptDefault adjusts the profile's value of an option if other settings require that. It returns the new value, and
// the source to display for it. Both are empty if the profile's value applies.
func (r *resolved) adaptDefault(name string, cf int, ofProfile string) (text, source string) {
	switch name {
	case "write_buffer_size":
		// A busy column family must fill its own memtable before all memtables together reach their limit. At that
		// limit, RocksDB flushes the other families too, and their tiny files pile up in level 0 until writes are
		// refused.
		const share = 3
		most := int64(r.value("write_buffer_manager_bytes", -1).num) / share / mib * mib
		if size, _ := parseBytes(ofProfile); size > most {
			return formatBytes(most), "memory budget"
		}
	case "blob_garbage_collection_age_cutoff":
		// The force threshold applies only to the blob files within the age cutoff. So if the operator has set a
		// threshold, use RocksDB's default cutoff, which lets the threshold take effect.
		if threshold := r.value("blob_garbage_collection_force_threshold", cf); threshold.source != r.from() {
			return "0.25", threshold.source
		}
	}
	return "", ""
}

// findSpec finds an option by its name, with or without a column family.
func findSpec(name string) (*optionSpec, error) {
	base := name
	if cf, rest, ok := strings.Cut(name, "."); ok {
		if !slices.ContainsFunc(familyNames[1:], func(n string) bool { return n == cf }) && cf != familyName(cfMeta) {
			return nil, fmt.Errorf("there is no column family %q", cf)
		}
		base = rest
	}
	spec, ok := specByName[base]
	if !ok {
		return nil, fmt.Errorf("there is no such option")
	}
	if base != name && !spec.perFamily() {
		return nil, fmt.Errorf("%s is not an option of a column family", base)
	}
	return spec, nil
}
