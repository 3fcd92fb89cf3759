package node

import (
	"errors"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// watchHangups returns a channel of SIGHUPs, which no longer end the process. Neither does SIGPIPE,
// which the process gets when the reader of its log is gone. Signals ignored by nohup stay ignored.
func watchHangups() chan os.Signal {
	signal.Ignore(syscall.SIGPIPE)
	hangups := make(chan os.Signal, 1)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(hangups, syscall.SIGHUP)
	}
	return hangups
}

// terminalGone reports whether the process's terminal was closed. The kernel returns EIO for it
// then.
func terminalGone() bool {
	for fd := range 3 {
		if _, err := unix.IoctlGetWinsize(fd, unix.TIOCGWINSZ); errors.Is(err, unix.EIO) {
			return true
		}
	}
	return false
}
