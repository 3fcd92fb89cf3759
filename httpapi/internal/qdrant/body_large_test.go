package qdrant

import (
	"runtime"
	"strings"
	"testing"
)

func TestALongListIsExaminedInPlace(t *testing.T) {
	patch := []byte(`{"a":[` + strings.Repeat("0,", 100_000) + `{}]}`)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	plain := isPlainPatch(patch)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; plain || allocated > uint64(len(patch)) {
		t.Errorf("the patch is plain: %v, and its check has taken %d bytes", plain, allocated)
	}
}
