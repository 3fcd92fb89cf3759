package testenv

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// coresPerTurn is the number of cores that the Raft clusters of one package need to keep their leaders.
const coresPerTurn = 2

// turnVariable tells a test binary's child processes the folder in which their parent has a turn.
const turnVariable = "TESTENV_TURN"

// TakeTurn is for the TestMain of a package whose tests start Raft clusters. `go test` runs one package for each core,
// and so many clusters would starve each other until their election timers fire. So such packages take turns: TakeTurn
// waits until fewer than one of them runs for every two cores. The turn ends with the process.
//
// parallel replaces the default of -parallel, because a turn is two cores on every machine.
func TakeTurn(parallel int) {
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" }) // TestMain may have parsed the flags
	if !given {
		_ = flag.Set("test.parallel", strconv.Itoa(parallel)) // package testing defines it as an integer
	}
	awaitTurn()
}

// awaitTurn takes turns only with the other packages of the same go command, which has built their binaries in one
// temporary folder. That folder therefore holds the locks. A binary that was started in another way doesn't wait.
var awaitTurn = sync.OnceFunc(func() {
	folder := filepath.Dir(filepath.Dir(os.Args[0]))
	if !strings.HasPrefix(filepath.Base(folder), "go-build") {
		return
	}
	if os.Getenv(turnVariable) == folder {
		return // a child, such as a worker of `go test -fuzz`, would wait forever for its parent's turn to end
	}
	if _, err := lockOneOf(folder, max(1, runtime.GOMAXPROCS(0)/coresPerTurn)); err != nil {
		log.Fatalf("testenv: wait for a turn: %v", err)
	}
	_ = os.Setenv(turnVariable, folder) // only an invalid name or a NUL byte makes it fail
})

// lockOneOf waits until it has locked one of n files in a folder, and returns the file's descriptor. Only the holder of
// another lock, the queue, looks for a free file, so that a later caller doesn't overtake those that already wait. The
// go command's timeout ends the wait.
func lockOneOf(folder string, n int) (fd int, err error) {
	queue, err := lock(filepath.Join(folder, "queue"), 0)
	if err != nil {
		return 0, err
	}
	defer syscall.Close(queue)
	for i := 0; ; i = (i + 1) % n {
		fd, err := lock(filepath.Join(folder, fmt.Sprint("turn-", i)), syscall.LOCK_NB)
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return fd, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// lock returns a bare descriptor, because the garbage collector would close an os.File, and so release the lock.
func lock(name string, flags int) (fd int, err error) {
	fd, err = syscall.Open(name, syscall.O_CREAT|syscall.O_RDWR|syscall.O_CLOEXEC, 0o600)
	if err != nil {
		return 0, fmt.Errorf("open %s: %w", name, err)
	}
	if err := syscall.Flock(fd, syscall.LOCK_EX|flags); err != nil {
		return 0, errors.Join(err, syscall.Close(fd))
	}
	return fd, nil
}
