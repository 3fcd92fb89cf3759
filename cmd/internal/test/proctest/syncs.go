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
	// onThread runs functions on the thread that has the seccomp filter, which its children inherit.
	onThread chan func()
}

// NewSyncs returns a Syncs without a delay. Its processes must end before the cleanup that it registers.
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

// Start is cmd.Start for a process whose syncs s delays. With a nil s, it starts an ordinary process.
func (s *Syncs) Start(cmd *exec.Cmd) error {
	if s == nil {
		return cmd.Start()
	}
	return s.do(cmd.Start)
}

// Delay adds a time to each sync that begins from now on.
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
	// With the second flag, a signal doesn't interrupt the delay, as it doesn't interrupt a real sync.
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
		_, _ = unix.Poll(polled, int(pollInterval.Milliseconds())) // after an error there is no event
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

// notifyIoctl reports whether an ioctl has succeeded. It fails if the process of the sync was killed meanwhile.
func notifyIoctl[T any](listener int, request uintptr, argument *T) bool {
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), request, uintptr(unsafe.Pointer(argument)))
		if errno != unix.EINTR {
			return errno == 0
		}
	}
}
