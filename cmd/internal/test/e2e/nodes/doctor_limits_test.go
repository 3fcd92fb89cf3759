package nodes

import (
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/fsm"
)

func TestTheDoctorKnowsTheLimitOfTokens(t *testing.T) {
	if doctor.MaxTokens != fsm.MaxTokens {
		t.Errorf("the doctor assumes %d tokens, and the limit is %d", doctor.MaxTokens, fsm.MaxTokens)
	}
}
