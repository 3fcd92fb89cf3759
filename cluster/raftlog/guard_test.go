package raftlog

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Raft panics if it can't save its term. So no write may return while Fatal is still ending the process.
func TestNoWriteReturnsBeforeFatal(t *testing.T) {
	exiting, returned := make(chan struct{}), make(chan struct{}, 2)
	var early atomic.Bool
	exited := make(chan struct{})
	g := newGuard("vote store", Options{WriteLimit: time.Millisecond, Fatal: func(error) {
		defer close(exited)
		close(exiting)
		select {
		case <-returned:
			early.Store(true)
		case <-time.After(100 * time.Millisecond): // the time that Fatal takes to log its message
		}
	}})
	write := func() {
		_ = g.do("set", func() error {
			<-exiting
			return nil
		})
		returned <- struct{}{}
	}
	var writers sync.WaitGroup
	writers.Go(write) // ends just too late
	<-exiting
	writers.Go(write) // begins after the failure
	writers.Wait()
	<-exited
	if early.Load() {
		t.Error("a write returned its error to Raft")
	}
}

func TestAFailedSyncIsFatalAlsoForANodeThatWaits(t *testing.T) {
	broken := errors.New("input/output error")
	var fatal error
	overdue := make(chan struct{})
	noteOverdue := sync.OnceFunc(func() { close(overdue) })
	g := newGuard("log", Options{
		WriteLimit: time.Millisecond,
		Fatal:      func(err error) { fatal = err },
		KeepWaiting: func(string) bool {
			noteOverdue()
			return true
		},
	})
	_ = g.do("sync", func() error {
		<-overdue
		return broken
	})
	if !errors.Is(fatal, broken) {
		t.Errorf("Fatal got %v", fatal)
	}
}

// All disks return at once after a common stall. A node that is just asking the others then finds them well.
func TestAWriteThatEndsWhileTheOthersAreAskedCounts(t *testing.T) {
	asking, ended := make(chan struct{}), make(chan struct{})
	g := newGuard("log", Options{
		WriteLimit: time.Millisecond,
		Fatal:      func(err error) { t.Error(err) },
		KeepWaiting: func(string) bool {
			close(asking)
			select {
			case <-ended:
			case <-time.After(10 * time.Second):
			}
			return false
		},
	})
	err := g.do("sync", func() error {
		<-asking
		return nil
	})
	close(ended)
	if err != nil {
		t.Error(err)
	}
}
