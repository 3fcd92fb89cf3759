package chaos

import (
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/workload"
)

func TestLongestGap(t *testing.T) {
	write := func(second int64) *workload.Op {
		return &workload.Op{Kind: "put", Outcome: workload.OK, Return: second * int64(time.Second)}
	}
	failed := write(6)
	failed.Outcome = workload.Failed
	span := workload.Span{From: int64(2 * time.Second), To: int64(10 * time.Second)}
	for name, c := range map[string]struct {
		ops  []*workload.Op
		want time.Duration
	}{
		"no write":           {nil, 8 * time.Second},
		"in the middle":      {[]*workload.Op{write(3), write(8)}, 5 * time.Second},
		"at the beginning":   {[]*workload.Op{write(1), write(7)}, 5 * time.Second},
		"at the end":         {[]*workload.Op{write(4), write(11)}, 6 * time.Second},
		"a failed one":       {[]*workload.Op{write(3), failed, write(9)}, 6 * time.Second},
		"not in their order": {[]*workload.Op{write(6), write(4), write(8)}, 4 * time.Second},
	} {
		if got := longestGap(c.ops, span); got != c.want {
			t.Errorf("%s: %v; want %v", name, got, c.want)
		}
	}
}
