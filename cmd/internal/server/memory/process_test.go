package memory

import (
	"testing"
)

func TestUsedMemoryExcludesFiles(t *testing.T) {
	for text, want := range map[string]uint64{
		"9000 300 100 5 0 80 0\n": 200 * 4096,
		"9000 300 400 5 0 80 0\n": 0, // impossible: more shared than resident
		"9000 300":                0,
		"":                        0,
		"a b c":                   0,
	} {
		if got := parseStatm([]byte(text), 4096); got != want {
			t.Errorf("%q: %d, want %d", text, got, want)
		}
	}
	if held := Used(); held < 1<<20 {
		t.Errorf("this process uses %d bytes", held)
	}
}
