package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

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
	setSpaceWait(true)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		watchSpace(ctx, log.With("component", "storage"), fatal)
	}()
	return func() {
		cancel()
		signalSpaceEvent()
		<-done
	}
}

// watchSpace logs when writes start to wait and when they go on.
func watchSpace(ctx context.Context, log *slog.Logger, fatal func(error)) {
	var since, told time.Time
	var events uint64
	for ctx.Err() == nil { // the event of stop may have been taken already
		if since.IsZero() { // no write was waiting at the last look
			events = awaitSpaceEvent(events)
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

// SpaceNow returns the current state of writes that wait for space.
func SpaceNow() Space {
	s, _ := spaceState()
	return s
}

// OutOfSpace reports whether a write waits for space. It is cheap.
func OutOfSpace() bool { return spaceWaiting() > 0 }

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
	defer beginSpaceWait(path)()
	for noSpace(err) {
		time.Sleep(spaceRetry)
		err = write()
	}
	return err
}

// MemtableBudget returns the limit for all memtables of the state.
func (o Options) MemtableBudget() (int64, error) {
	r, err := o.resolve()
	if err != nil {
		return 0, err
	}
	return int64(r.value("write_buffer_manager_bytes", -1).num), nil
}

// Unflushed returns how many bytes in memory will still be written to files; 0 once
// closed.
func (db *DB) Unflushed() uint64 {
	if db.enter("read properties of") != nil {
		return 0
	}
	defer db.pins.release()
	var sum uint64
	for cf := range familyCount {
		sum += db.familyProperty(cf, "cur-size-all-mem-tables")
	}
	return sum
}
