//go:build !linux

package doctor

import (
	"errors"
	"os"
)

// snipdb runs only on Linux. snipctl also runs elsewhere, but can't measure the machine there.
var errNotLinux = errors.New("measured on Linux only")

func datasync(f *os.File) error { return f.Sync() }

func filesystem(string) string { return "" }

func onDifferentDisks(_, _ string) bool { return false }

func diskSpace(string) (free, total uint64, err error) { return 0, 0, errNotLinux }

func fileLimit() (soft, hard uint64, err error) { return 0, 0, errNotLinux }

func memory() (available, limit uint64, err error) { return 0, 0, errNotLinux }
