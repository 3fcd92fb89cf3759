package budget

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const shared, overdraft = 8 << 20, 40 << 20

var errExhausted = errors.New("exhausted")

// withPool runs a test in virtual time, and checks that the pool is never overbooked, and empty at the end.
func withPool(t *testing.T, test func(t *testing.T, p *Pool)) {
	synctest.Test(t, func(t *testing.T) {
		var reserved atomic.Int64
		p := NewPool(Options{
			Shared: shared, Overdraft: overdraft, MaxWait: time.Minute,
			Exhausted: func(string) error { return errExhausted },
			Observe: func(bytes float64) {
				if now := reserved.Add(int64(bytes)); now > shared+overdraft {
					t.Errorf("%d bytes are reserved", now)
				}
			},
		})
		test(t, p)
		bytes, _ := p.shared.Load()
		overdrawn, _ := p.overdraft.Load()
		if reserved.Load() != 0 || bytes != 0 || overdrawn != 0 {
			t.Errorf("left: %d bytes observed, %d shared, %d overdrafts", reserved.Load(), bytes, overdrawn)
		}
	})
}

func open(p *Pool) *Account { return new(p.Open(fair.Token("t"))) }

func wantCharge(t *testing.T, a *Account, n int64, want error) {
	t.Helper()
	if err := a.Charge(t.Context(), "ids", n); !errors.Is(err, want) {
		t.Errorf("charging %d bytes: %v, want %v", n, err, want)
	}
}

func TestAccountsThatGrowTogetherAllFinish(t *testing.T) {
	withPool(t, func(t *testing.T, p *Pool) {
		var all sync.WaitGroup
		for i := range int64(40) {
			all.Go(func() {
				a := open(p)
				defer a.Release()
				for a.Used() < (i+1)<<20 && !t.Failed() {
					wantCharge(t, a, 128<<10, nil)
					time.Sleep(time.Millisecond)
				}
			})
		}
		all.Wait()
	})
}

func TestOnlyWhatCanNeverFitIsRefusedAtOnce(t *testing.T) {
	withPool(t, func(t *testing.T, p *Pool) {
		large := open(p)
		other := open(p)
		defer other.Release()
		wantCharge(t, large, overdraft, nil)
		e := apierr.Translate(large.Charge(t.Context(), "ids[7]", 1))
		if e.Code != wire.CodeBodyTooLarge || !strings.Contains(e.Detail, "40 MiB") || e.Field != "ids[7]" {
			t.Errorf("beyond the overdraft: %v", e)
		}
		wantCharge(t, other, 1<<20, nil)
		wantCharge(t, other, shared, errExhausted)
		time.AfterFunc(time.Second, large.Release)
		wantCharge(t, other, shared, nil)
	})
}

func TestTheOverdraftNeedsRoomInTheProcess(t *testing.T) {
	withPool(t, func(t *testing.T, p *Pool) {
		p.opts.HasRoom = func(int64) bool { return false }
		a := open(p)
		defer a.Release()
		wantCharge(t, a, 1<<20, nil)
		wantCharge(t, a, shared, errExhausted)
	})
}

func TestALaterLineLeavesTheOverdraftToAnEarlierOne(t *testing.T) {
	withPool(t, func(t *testing.T, p *Pool) {
		earlier := open(p)
		later := open(p)
		decoded := make(chan struct{})
		later.After = decoded
		var done sync.WaitGroup
		done.Go(func() { wantCharge(t, later, shared, nil) })
		synctest.Wait()
		wantCharge(t, earlier, shared, nil)
		close(decoded)
		earlier.Release()
		done.Wait()
		later.Release()
	})
}
