// Package faulttest makes RocksDB's reads of table and blob files fail, in the tests that import it. The linker sends
// RocksDB's system calls through faulttest.c. RocksDB's MultiRead is a loop of the same reads.
package faulttest

// #cgo LDFLAGS: -Wl,--wrap=open -Wl,--wrap=pread -Wl,--wrap=readahead
// #include <stdlib.h>
// void fault_arm(const char* dir, int kind, int spared, int lasting);
// int fault_disarm(void);
import "C"

import "unsafe"

// Kind is what goes wrong.
type Kind int

// The kinds, in the order of faulttest.c.
const (
	Open     Kind = iota + 1 // opening a file for reading fails with EIO
	Read                     // a read fails with EIO
	Prefetch                 // readahead fails with EIO
	Flip                     // a read succeeds, and has a wrong byte in its middle
)

func (k Kind) String() string { return [...]string{"none", "open", "read", "prefetch", "flip"}[k] }

// Fault says which calls go wrong.
type Fault struct {
	Kind Kind
	// Spared is the number of calls of that kind that succeed first.
	Spared int
	// Lasting makes all later calls go wrong, and not only the next one.
	Lasting bool
}

// During calls fn with a fault in the files below a directory, and reports whether a call has gone wrong. The fault
// holds for all threads, so only one test at a time may have one.
func (f Fault) During(dir string, fn func()) (hit bool) {
	name := C.CString(dir)
	defer C.free(unsafe.Pointer(name))
	lasting := C.int(0)
	if f.Lasting {
		lasting = 1
	}
	C.fault_arm(name, C.int(f.Kind), C.int(f.Spared), lasting)
	defer func() { hit = C.fault_disarm() > 0 }()
	fn()
	return false
}
