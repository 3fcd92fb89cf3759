package rocks

// #cgo noescape snip_space_state
// #cgo nocallback snip_space_state
// #cgo noescape snip_space_waiting
// #cgo nocallback snip_space_waiting
// #include <stdlib.h>
// #include "native.h"
import "C"

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Space describes writes that wait because the disk is full.
type Space struct {
	Waiting int    // threads that wait now
	Waits   uint64 // how often a thread had to wait
	File    string // what the last one wanted to write
}

const (
	// spaceLook is how often WaitForSpace checks whether writes still wait.
	spaceLook = 100 * time.Millisecond
	// spaceTell is how often it logs that writes still wait.
	spaceTell = 30 * time.Second
	// spaceRetry is how often AwaitSpace repeats a write.
	spaceRetry = 20 * time.Millisecond
)

// WaitForSpace makes databases that are opened from now on handle a full disk by
// waiting: a write that finds no space is repeated until there is some, and RocksDB
// doesn't notice. Its only way back from a failed write is to open the database
// again, and the version in Debian aborts when it uses such a file again.
//
// Reads go on meanwhile. Any other error of a write, and every error of a sync, is
// passed to fatal, which must end the process.
//
// stop ends the goroutine that reports on waiting writes; the writes keep waiting.
func WaitForSpace(log *slog.Logger, fatal func(error)) (stop func()) {
	C.snip_space_wait(1)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		watchSpace(ctx, log.With("component", "storage"), fatal)
	}()
	return func() {
		cancel()
		C.snip_space_signal_event()
		<-done
	}
}

// watchSpace logs when writes start to wait and when they go on.
func watchSpace(ctx context.Context, log *slog.Logger, fatal func(error)) {
	var since, told time.Time
	var events C.uint64_t
	for ctx.Err() == nil { // the event of stop may have been taken already
		if since.IsZero() { // no write was waiting at the last look
			events = C.snip_space_await_event(events)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(spaceLook):
		}
		s, failure := spaceState()
		switch {
		case failure != "":
			fatal(fmt.Errorf("storage: %s: check the disk; a restart loses nothing that was acknowledged", failure))
			return
		case s.Waiting == 0 && !since.IsZero():
			log.Info("the disk has space again; writes continue", "waited", time.Since(since).Round(time.Millisecond))
			since, told = time.Time{}, time.Time{}
		case s.Waiting > 0 && time.Since(told) >= spaceTell:
			if since.IsZero() {
				since = time.Now()
			}
			told = time.Now()
			log.Error("no space left on the data disk; writes on this node wait until there is some",
				"file", s.File, "waiting", s.Waiting)
		}
	}
}

// StopWaitingForSpace undoes WaitForSpace for the files that are opened from now on. Only tests need that.
func StopWaitingForSpace() { C.snip_space_wait(0) }

func spaceState() (s Space, failure string) {
	var (
		waiting, waits C.uint64_t
		file, fail     *C.char
	)
	C.snip_space_state(&waiting, &waits, &file, &fail)
	defer C.snip_free_error(file)
	defer C.snip_free_error(fail)
	return Space{Waiting: int(waiting), Waits: uint64(waits), File: C.GoString(file)}, C.GoString(fail)
}

// SpaceNow returns the current state of writes that wait for space.
func SpaceNow() Space {
	s, _ := spaceState()
	return s
}

// OutOfSpace reports whether a write waits for space. It is cheap.
func OutOfSpace() bool { return C.snip_space_waiting() > 0 }

// ErrNoSpace is the error of a process that must exit while writes wait for space.
var ErrNoSpace = errors.New("no space left on the data disk; nothing that was acknowledged is lost")

// AwaitSpace repeats a write until there is space for it, for files that aren't RocksDB's. It counts as
// waiting, as after WaitForSpace.
func AwaitSpace(path string, write func() error) error {
	noSpace := func(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }
	err := write()
	if !noSpace(err) {
		return err
	}
	name := C.CString(path)
	defer C.free(unsafe.Pointer(name))
	C.snip_space_begin_wait(name)
	defer C.snip_space_end_wait()
	for noSpace(err) {
		time.Sleep(spaceRetry)
		err = write()
	}
	return err
}
