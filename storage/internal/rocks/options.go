package rocks

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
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

// ProfileMemory is a profile's memory budget in bytes.
var ProfileMemory = map[Profile]int64{Small: 256 << 20, Default: 1 << 30, Large: 4 << 30}

// The split of the memory budget in percent. The rest is for what RocksDB doesn't count:
// open files, blocks in use above a full cache, compaction buffers.
const (
	cachePercent    = 50
	memtablePercent = 45
)

// MinMemoryBytes is the smallest budget. With less, the memtables of seven column families
// would be flushed all the time.
const MinMemoryBytes = 64 << 20

// OptionValue is an effective option and where it came from.
type OptionValue struct{ Value, Source string }

// Options are the fields of storage.Options that concern RocksDB. They are described there.
type Options struct {
	Profile                     Profile
	MemoryBytes                 int64
	ProfileSource, MemorySource string
	Overrides, OverrideSource   map[string]string
}

// Effective returns all options by name, with the limit of the vector cache and its source, which may be empty.
func (r *Config) Effective(vectorBytes int64, vectorSource string) map[string]OptionValue {
	out := make(map[string]OptionValue, len(optionSpecs)+16)
	for _, s := range optionSpecs {
		general := r.value(s.name, -1)
		out[s.name] = OptionValue{Value: general.text, Source: general.source}
		if !s.perFamily() {
			continue
		}
		for cf := range FamilyCount {
			if v := r.value(s.name, cf); v.text != general.text {
				out[FamilyName(cf)+"."+s.name] = OptionValue{Value: v.text, Source: v.source}
			}
		}
	}
	out["profile"] = OptionValue{Value: string(r.profile), Source: r.profileSource}
	out["memory_bytes"] = OptionValue{Value: formatBytes(r.Memory), Source: r.memorySource}
	out["vector_bytes"] = OptionValue{Value: formatBytes(vectorBytes), Source: cmp.Or(vectorSource, r.from())}
	return out
}

// unknownSource is the source of values without one.
const unknownSource = "override"

// setting is the value of one option with its source.
type setting struct {
	text   string // for people
	rocks  string // for RocksDB
	source string
	num    float64
}

// Config has the options with every value parsed.
type Config struct {
	profile       Profile
	profileSource string
	Memory        int64 // the budget in bytes
	memorySource  string
	overrides     map[string]setting
}

// Resolve parses and checks the options. With an error, the result has the valid ones.
func (o Options) Resolve() (*Config, error) {
	r := &Config{
		profile:       o.Profile,
		profileSource: cmp.Or(o.ProfileSource, unknownSource),
		Memory:        o.MemoryBytes,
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
	if r.Memory == 0 {
		r.Memory, r.memorySource = ProfileMemory[r.profile], r.from()
	}
	if r.Memory < MinMemoryBytes {
		problems = append(problems, fmt.Errorf("storage: option memory must be at least %s, it is %d bytes",
			formatBytes(MinMemoryBytes), o.MemoryBytes))
		r.Memory, r.memorySource = ProfileMemory[r.profile], r.from()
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

func (r *Config) from() string { return "profile " + string(r.profile) }

// check compares options that depend on each other.
func (r *Config) check() error {
	var problems []error
	for cf := range FamilyCount {
		for _, pair := range [][2]string{
			{"level0_file_num_compaction_trigger", "level0_slowdown_writes_trigger"},
			{"level0_slowdown_writes_trigger", "level0_stop_writes_trigger"},
			{"soft_pending_compaction_bytes_limit", "hard_pending_compaction_bytes_limit"},
		} {
			if low, high := r.value(pair[0], cf), r.value(pair[1], cf); low.num > high.num {
				problems = append(problems, fmt.Errorf("storage: options of %s: %s (%s) must not be above %s (%s)",
					FamilyName(cf), pair[0], low.text, pair[1], high.text))
			}
		}
	}
	return errors.Join(problems...)
}

// Number returns a numeric option, and Text returns any option as RocksDB spells it. For cf, see value.
func (r *Config) Number(name string, cf int) float64 { return r.value(name, cf).num }
func (r *Config) Text(name string, cf int) string    { return r.value(name, cf).rocks }

// value returns the value of an option for a column family or, with cf < 0, in general.
// The first of these wins: an override for the family, a general override, the profile's
// value for the family, the profile's general value.
func (r *Config) value(name string, cf int) setting {
	s := specByName[name]
	def, source := s.def, r.from()
	if cf >= 0 {
		own := FamilyName(cf) + "." + name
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
		text, source = formatBytes(r.Memory*percent/100), "memory budget"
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
func (r *Config) adaptDefault(name string, cf int, ofProfile string) (text, source string) {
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
		if !slices.ContainsFunc(familyNames[1:], func(n string) bool { return n == cf }) && cf != FamilyName(Meta) {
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
