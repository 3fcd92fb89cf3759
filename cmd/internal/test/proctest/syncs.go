package proctest

import (
	"context"
	"fmt"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Syncs starts processes whose fsync and fdatasync can be delayed, as on a slow disk. It uses the notifications of
// seccomp_unotify(2), so it works for any program and without root. It needs Linux 5.19.
type Syncs struct {
	delay atomic.Int64 // a time.Duration
	// onThread takes functions to run on the OS thread that has the seccomp filter. A process that is started from that
	// thread inherits the filter.
	onThread chan func()
}

// NewSyncs returns a Syncs whose delay is zero. It registers a cleanup with tb, and all processes that the Syncs has
// started must exit before that cleanup runs.
func NewSyncs(tb testing.TB) *Syncs {
	tb.Helper()
	s := &Syncs{onThread: make(chan func())}
	var running sync.WaitGroup
	running.Go(func() {
		runtime.LockOSThread() // never unlocked, so that no other goroutine gets the filter
		for f := range s.onThread {
			f()
		}
	})
	var listener int
	err := s.do(func() (err error) {
		listener, err = trapSyncs()
		return err
	})
	if err != nil {
		close(s.onThread)
		tb.Skipf("syncs can't be delayed here, which needs seccomp and Linux 5.19: %v", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	running.Go(func() { s.serve(ctx, listener) })
	tb.Cleanup(func() {
		cancel()
		close(s.onThread)
		running.Wait()
		_ = unix.Close(listener)
	})
	return s
}

// Start starts cmd so that s can delay the process's syncs. If s is nil, Start just calls cmd.Start.
func (s *Syncs) Start(cmd *exec.Cmd) error {
	if s == nil {
		return cmd.Start()
	}
	return s.do(cmd.Start)
}

// Delay makes each sync that begins from now on take d longer. It replaces the previous delay.
func (s *Syncs) Delay(d time.Duration) { s.delay.Store(int64(d)) }

func (s *Syncs) do(f func() error) error {
	result := make(chan error)
	s.onThread <- func() { result <- f() }
	return <-result
}

// trapSyncs installs the filter on the calling thread, and returns the descriptor that is notified of each sync.
func trapSyncs() (listener int, err error) {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // loads the number of the system call
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("prctl: %w", err)
	}
	// WAIT_KILLABLE_RECV keeps signals from interrupting the delay, just as they can't interrupt a real sync.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP,
		unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(program)))
	if errno != 0 {
		return 0, fmt.Errorf("seccomp: %w", errno)
	}
	return int(fd), nil
}

// syncNotification and syncResponse are the kernel's seccomp_notif and seccomp_notif_resp.
type (
	syncNotification struct {
		ID uint64
		_  [72]byte
	}
	syncResponse struct {
		ID    uint64
		_     [12]byte
		Flags uint32
	}
)

// serve lets each sync continue after the delay, until ctx ends.
func (s *Syncs) serve(ctx context.Context, listener int) {
	var delayed sync.WaitGroup
	defer delayed.Wait()
	for ctx.Err() == nil {
		polled := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		// If Poll fails, Revents stays zero, and the loop polls again.
		_, _ = unix.Poll(polled, int(pollInterval.Milliseconds()))
		var trapped syncNotification
		if polled[0].Revents&unix.POLLIN == 0 || !notifyIoctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, &trapped) {
			continue
		}
		delayed.Go(func() {
			select {
			case <-time.After(time.Duration(s.delay.Load())):
			case <-ctx.Done():
			}
			response := syncResponse{ID: trapped.ID, Flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			notifyIoctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, &response)
		})
	}
}

// notifyIoctl makes an ioctl on the listener, and reports whether it succeeded. The ioctl fails if the process that is
// waiting for its sync has been killed.
func notifyIoctl[T any](listener int, request uintptr, argument *T) bool {
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), request, uintptr(unsafe.Pointer(argument)))
		if errno != unix.EINTR {
			return errno == 0
		}
	}
}
