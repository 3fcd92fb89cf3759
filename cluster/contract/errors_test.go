package contract

import "testing"

func TestAnUnknownOutcomeNeedsNoCause(t *testing.T) {
	const want = "the outcome of the write is unknown"
	if got := new(OutcomeUnknownError).Error(); got != want {
		t.Errorf("the message is %q, want %q", got, want)
	}
}
