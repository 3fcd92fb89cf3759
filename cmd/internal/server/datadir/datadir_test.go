package datadir

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestADirectoryOfAnotherUserSaysWhatToDo(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0); err != nil {
		t.Fatal(err)
	}
	defer os.Chmod(dir, 0o700)
	// Root ignores permissions, so this thread accesses files as nobody. For other users, the calls change nothing.
	const nobody = 65534
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Setfsuid(nobody)
	defer unix.Setfsuid(os.Geteuid())
	if os.Mkdir(filepath.Join(dir, "probe"), 0o700) == nil {
		t.Skip("this process ignores permissions")
	}
	advice := fmt.Sprintf("chown -R %d:%d %s", os.Geteuid(), os.Getegid(), dir)
	for name, open := range map[string]func(string) (*Dir, error){
		"Open": Open, "OpenExisting": OpenExisting, "BeginRestore": BeginRestore,
	} {
		if _, err := open(dir); err == nil || !strings.Contains(err.Error(), advice) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
