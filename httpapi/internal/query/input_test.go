package query

import "testing"

func TestAHalfLifeMayBeInDays(t *testing.T) {
	days, _ := halfLifeMs("30d")
	if hours, err := halfLifeMs("720h"); err != nil || days != hours || days != 2_592_000_000 {
		t.Errorf("30d is %d ms, and 720h is %d ms (%v)", days, hours, err)
	}
}
