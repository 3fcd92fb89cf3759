package pdf

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestAdviceOnMissingPopplerFitsTheSystem(t *testing.T) {
	for want, root := range map[string]fstest.MapFS{
		"apt install poppler-utils": {"usr/bin/snipdb": {}, "bin/sh": {}},
		"--build-arg BASE=poppler":  {"usr/bin/snipdb": {}},
	} {
		if got := missingPoppler(root).Error(); !strings.Contains(got, want) {
			t.Errorf("got %q, want advice with %q", got, want)
		}
	}
}
