package rocks

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// TestProfilesAreValid opens a database with each profile.
func TestProfilesAreValid(t *testing.T) {
	for profile := range profileIndex {
		o := Options{Profile: profile}
		r, err := o.Resolve()
		must(t, err)
		for name, v := range r.Effective(mib, "") {
			if v.Value == "" || v.Source == "" {
				t.Errorf("%s: option %s is %q from %q", profile, name, v.Value, v.Source)
			}
		}
		writeAndFlush(t, open(t, r))
	}
	for name := range familyDefaults {
		if _, err := findSpec(name); err != nil {
			t.Errorf("default of %s: %v", name, err)
		}
	}
}

// TestEveryOptionCanBeOverridden opens a database with another value for every option.
func TestEveryOptionCanBeOverridden(t *testing.T) {
	o := Options{Profile: Small, MemoryBytes: MinMemoryBytes}
	o.Overrides = map[string]string{}
	o.OverrideSource = map[string]string{}
	for _, s := range optionSpecs {
		v := map[int]string{kindBool: "true", kindFloat: "0.5", kindInt: "8", kindBytes: "8MiB", kindCompression: ""}[s.kind]
		switch {
		case s.kind == kindBool && s.def[0] == "true":
			v = "false"
		case s.kind == kindCompression:
			v = "zlib"
		case strings.HasPrefix(s.name, "level0_s"), s.name == "hard_pending_compaction_bytes_limit":
			v = map[bool]string{true: "64GiB", false: "50"}[s.kind == kindBytes]
		case strings.HasPrefix(s.name, "use_direct"):
			v = "true"
		}
		o.Overrides[s.name], o.OverrideSource[s.name] = v, "flag"
	}
	o.Overrides["embeddings.min_blob_size"] = "2KiB"
	r, err := o.Resolve()
	must(t, err)
	eff := r.Effective(mib, "")
	for name, want := range o.Overrides {
		if got := eff[name]; got.Value != want || (name != "embeddings.min_blob_size" && got.Source != "flag") {
			t.Errorf("option %s is %+v, want %q from flag", name, got, want)
		}
	}
	if got := eff["embeddings.min_blob_size"].Source; got != "override" {
		t.Errorf("the source of an override without one is %q", got)
	}
	writeAndFlush(t, open(t, r))
}

func TestSizesAreParsedAndFormatted(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		n := rapid.Int64Range(0, 1<<62).Draw(rt, "n") >> rapid.IntRange(0, 62).Draw(rt, "shift")
		got, err := parseBytes(formatBytes(n))
		if err != nil || got != n {
			rt.Fatalf("%d is parsed as %d: %v", n, got, err)
		}
	})
	for text, want := range map[string]int64{"1k": 1 << 10, " 2 MiB ": 2 << 20, "3G": 3 << 30, "12": 12, "7b": 7} {
		if got, err := parseBytes(text); err != nil || got != want {
			t.Errorf("parseBytes(%q) = %d, %v, want %d", text, got, err, want)
		}
	}
}
