package qdrant

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestTheManualNamesWhatIsIgnored(t *testing.T) {
	manual, err := os.ReadFile("../../../deploy/manual/reference/QDRANT.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range slices.Concat(collectionTuning, vectorTuning, searchTuning, urlParameters) {
		if !strings.Contains(string(manual), "`"+name+"`") {
			t.Errorf("%s is accepted and ignored, and the manual doesn't say so", name)
		}
	}
}
