package budget

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

const rowBytes = 32 << 10

// withRowPool is withPool for reads of at most overdraft bytes.
func withRowPool(t *testing.T, test func(t *testing.T, p *RowPool)) {
	synctest.Test(t, func(t *testing.T) {
		var reserved atomic.Int64
		p := NewRowPool(RowOptions{
			Shared: shared, MaxWait: time.Hour,
			Exhausted: func(string) error { return errExhausted },
			Observe: func(bytes float64) {
				if now := reserved.Add(int64(bytes)); now > shared+overdraft+maxSpareBytes {
					t.Errorf("%d bytes are reserved", now)
				}
			},
		})
		test(t, p)
		left, _ := p.overdraft.Load()
		left += p.yielded.Load()
		for _, class := range p.classes {
			held, _ := class.Load()
			left += held
		}
		if reserved.Load() != 0 || left != 0 {
			t.Errorf("left: %d bytes observed, %d units held", reserved.Load(), left)
		}
	})
}

func chargeRows(ctx context.Context, bytes int) (err error) {
	for ; bytes > 0 && err == nil; bytes -= rowBytes {
		err = snippet.MeterOf(ctx).Charge(ctx, rowBytes)
	}
	return err
}

// wantRead reads with a new account, and returns it.
func wantRead(t *testing.T, p *RowPool, bytes int, want error) *Rows {
	t.Helper()
	rows := p.Open("")
	err := rows.read(t.Context(), func(ctx context.Context) error { return chargeRows(ctx, bytes) })
	if !errors.Is(err, want) {
		t.Errorf("reading %d bytes: %v, want %v", bytes, err, want)
	}
	return &rows
}

func TestReadsThatShareAPermitAndKeepEarlierRowsAllFinish(t *testing.T) {
	withRowPool(t, func(t *testing.T, p *RowPool) {
		permit := make(chan struct{}, 1)
		var all sync.WaitGroup
		for i := range 60 {
			all.Go(func() {
				rows := p.Open("")
				defer rows.Release()
				for range 2 {
					attempts := 0
					err := rows.read(t.Context(), func(ctx context.Context) error {
						attempts++
						permit <- struct{}{}
						defer func() { <-permit }()
						return chargeRows(ctx, rowBytes<<(i%10))
					})
					if err != nil || attempts > len(p.classes)+2 {
						t.Errorf("read %d: %v after %d attempts", i, err, attempts)
					}
					time.Sleep(time.Second) // virtual time, in which the client takes the rows
				}
			})
		}
		all.Wait()
	})
}

func TestSlowAndWaitingReadsLeaveRoomForSmallOnes(t *testing.T) {
	withRowPool(t, func(t *testing.T, p *RowPool) {
		for _, bytes := range []int{overdraft, shared / 4, shared / 4, shared / 4} {
			defer wantRead(t, p, bytes, nil).Release()
		}
		var waiting sync.WaitGroup
		for range 100 {
			waiting.Go(func() { wantRead(t, p, overdraft, errExhausted) })
		}
		synctest.Wait()
		wantRead(t, p, 2*freeRowBytes, nil).Release()
		if p.Waiting() != 100 {
			t.Errorf("the small read came last: %d others still wait", p.Waiting())
		}
		waiting.Wait()
	})
}

func TestOnlyLargeReadsNeedRoomInTheProcess(t *testing.T) {
	withRowPool(t, func(t *testing.T, p *RowPool) {
		p.opts.HasRoom = func(int64) bool { return false }
		wantRead(t, p, shared/4, nil).Release()
		wantRead(t, p, shared, errExhausted)
	})
}

func TestAServedReadKeepsItsRowsUntilItsContextEnds(t *testing.T) {
	withRowPool(t, func(t *testing.T, p *RowPool) {
		ctx, cancel := context.WithCancel(t.Context())
		if err := p.Serve(ctx, func(ctx context.Context) error { return chargeRows(ctx, overdraft) }); err != nil {
			t.Error(err)
		}
		wantRead(t, p, overdraft, errExhausted)
		cancel()
		wantRead(t, p, overdraft, nil).Release()
	})
}

func TestReadsWaitForTheRoomThatSlowClientsHaveTaken(t *testing.T) {
	withRowPool(t, func(t *testing.T, p *RowPool) {
		p.opts.HasRoom = func(n int64) bool { return p.yielded.Load()+n <= 2*overdraft+shared/2 }
		first := wantRead(t, p, overdraft, nil)
		first.Yield()
		second := wantRead(t, p, overdraft, nil)
		second.Yield()
		defer second.Release()
		wantRead(t, p, shared/4, errExhausted) // only the margin is left
		if err := ChargeRows(WithRows(t.Context(), second), 2*freeRowBytes); err != nil {
			t.Errorf("the next piece of a stream: %v", err)
		}
		time.AfterFunc(time.Minute, first.Release)
		wantRead(t, p, shared, nil).Release()
	})
}

func TestOnlyAReadThatFillsTheProcessAloneFailsAtOnce(t *testing.T) {
	withRowPool(t, func(t *testing.T, p *RowPool) {
		var reserved int64
		p.opts.MemoryLimit = 4 * overdraft
		p.opts.Observe = func(bytes float64) { reserved += int64(bytes) }
		p.opts.HasRoom = func(n int64) bool { return reserved+p.yielded.Load()+n <= p.opts.MemoryLimit }
		start := time.Now()
		wantRead(t, p, 5*overdraft, errTooLarge)
		if waited := time.Since(start); waited > 0 { // in virtual time
			t.Errorf("the read has waited for %v", waited)
		}
		slow := wantRead(t, p, overdraft, nil)
		slow.Yield()
		time.AfterFunc(time.Minute, slow.Release)
		wantRead(t, p, 3*overdraft, nil).Release()
	})
}

func TestATimeoutIsBlamedOnWhatTookLonger(t *testing.T) {
	for wait, want := range map[time.Duration]error{time.Second: snippet.ErrSlow, 9 * time.Second: errExhausted} {
		withRowPool(t, func(t *testing.T, p *RowPool) {
			time.AfterFunc(wait, wantRead(t, p, overdraft, nil).Release)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			err := p.Serve(ctx, func(ctx context.Context) error {
				if err := chargeRows(ctx, overdraft); err != nil {
					return err
				}
				<-ctx.Done()
				return snippet.ErrSlow
			})
			if !errors.Is(err, want) {
				t.Errorf("after a wait of %v: %v, want %v", wait, err, want)
			}
		})
	}
}
