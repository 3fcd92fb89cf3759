package proctest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func testDisk(t *testing.T) *Disk {
	t.Helper()
	if testing.Short() {
		t.Skip("mounts a file system")
	}
	if err := DisksWork(); err != nil {
		t.Skip(err)
	}
	return NewDisk(t, t.Name(), 64<<20)
}

// write writes and syncs a file on the disk.
func write(d *Disk, name string, size int) error {
	file, err := os.Create(filepath.Join(d.Dir, name))
	if err != nil {
		return err
	}
	_, err = file.Write(make([]byte, size))
	return errors.Join(err, file.Sync(), file.Close())
}

func TestFullDisk(t *testing.T) {
	d := testDisk(t)
	d.Fill(0)
	if err := write(d, "a", 1<<20); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("a write to a full disk: %v", err)
	}
	d.Release()
	if err := write(d, "a", 1<<20); err != nil {
		t.Errorf("a write after the space was given back: %v", err)
	}
}

func TestFrozenDisk(t *testing.T) {
	d := testDisk(t)
	if err := d.Freeze(); err != nil {
		t.Fatal(err)
	}
	defer d.Thaw()
	done := make(chan error, 1)
	go func() { done <- write(d, "a", 4096) }()
	select {
	case err := <-done:
		t.Fatalf("a write to a frozen disk returned: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	d.Thaw()
	select {
	case err := <-done:
		if err != nil {
			t.Errorf("after the thaw: %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Error("the write still hangs after the thaw")
	}
}

// Without a mounted disk, Freeze would freeze the machine's own file system.
func TestFreezeNeedsAMountedDisk(t *testing.T) {
	d := &Disk{Dir: t.TempDir()}
	if err := d.Freeze(); err == nil {
		d.Thaw()
		t.Error("froze a folder without a mounted disk")
	}
}

func TestPowerCutLosesUnsyncedData(t *testing.T) {
	d := testDisk(t)
	if err := write(d, "synced", 4096); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(d.Dir, "not-synced"), make([]byte, 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	d.Cut()
	if info, err := os.Stat(filepath.Join(d.Dir, "synced")); err != nil || info.Size() != 4096 {
		t.Errorf("the synced file: %v, %v", info, err)
	}
	if info, err := os.Stat(filepath.Join(d.Dir, "not-synced")); err == nil && info.Size() > 0 {
		t.Error("the file that was not synced still exists")
	}
}
