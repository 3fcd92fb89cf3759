package wire

import (
	"strings"
	"testing"
)

func TestAReportOfOneVectorIsInTheSingular(t *testing.T) {
	got := strings.Join(VectorReport{Reembedded: 1, OtherModel: 1, Unidentified: 1}.Explain(), "\n")
	for _, want := range []string{"1 text again", "1 vector names another", "1 vector names neither"} {
		if !strings.Contains(got, want) {
			t.Errorf("there is no %q in %q", want, got)
		}
	}
}
