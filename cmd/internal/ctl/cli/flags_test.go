package cli

import (
	"testing"
)

// What commands do with owners is tested against a node, in cmd/internal/test/e2e.

func TestSizeFlag(t *testing.T) {
	for text, want := range map[string]sizeFlag{"0": 0, "500KB": 500_000, "10MiB": 10 << 20, "2 gib": 2 << 30} {
		var got sizeFlag
		if err := got.Set(text); err != nil || got != want {
			t.Errorf("%q is %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "MiB", "-1", "1.5GiB", "1M", "9999999999TiB"} {
		if new(sizeFlag).Set(text) == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
