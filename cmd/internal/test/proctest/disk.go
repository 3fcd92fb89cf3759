package proctest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

const (
	// The ioctls of fsfreeze(8), which package unix does not have.
	fiFreeze = 0xc0045877
	fiThaw   = 0xc0045878
	// diskRoot is where the disks of a test process are; its id follows.
	diskRoot = "snipdb-test-disks-"
)

// Disk is a file system for one or more nodes. It can be filled, frozen (every
// write then hangs, as on a disk that no longer answers), and lose its power.
type Disk struct {
	Dir string

	tb      testing.TB
	image   string // the file behind it; "" for one in memory
	options string // of mount(8)

	mu     sync.Mutex // guards frozen
	frozen bool
}

// DisksWork returns why disks can't be made here, nil if they can.
func DisksWork() error {
	if os.Geteuid() != 0 {
		return errors.New("only root can mount a file system")
	}
	for _, tool := range []string{"mkfs.ext4", "mount", "umount"} {
		if _, err := exec.LookPath(tool); err != nil {
			return err
		}
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		return err
	}
	return nil
}

// diskFolder returns the folder for the disk images. It is in memory, if there is enough, so that other
// programs can't slow down fsync.
func diskFolder() string {
	const (
		memory = "/dev/shm"
		room   = 6 << 30
	)
	var stat unix.Statfs_t
	if err := unix.Statfs(memory, &stat); err != nil || int64(stat.Bavail)*stat.Bsize < room {
		return os.TempDir()
	}
	return memory
}

var removeStaleOnce sync.Once

// NewDisk makes an ext4 file system of that size in a sparse file, and removes
// it with the test. options are more options of mount(8).
func NewDisk(tb testing.TB, name string, bytes int64, options ...string) *Disk {
	tb.Helper()
	removeStaleOnce.Do(func() { removeStale(tb) })
	root := filepath.Join(diskFolder(), diskRoot+strconv.Itoa(os.Getpid()))
	d := &Disk{
		Dir:     filepath.Join(root, name),
		tb:      tb,
		image:   filepath.Join(root, name+".img"),
		options: strings.Join(append([]string{"loop"}, options...), ","),
	}
	if err := os.MkdirAll(d.Dir, 0o700); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := d.remove(); err != nil {
			tb.Errorf("proctest: the disk %s: %v", name, err)
		}
	})
	if err := os.WriteFile(d.image, nil, 0o600); err != nil {
		tb.Fatal(err)
	}
	if err := os.Truncate(d.image, bytes); err != nil {
		tb.Fatal(err)
	}
	// No blocks are reserved for root: the nodes run as root here.
	d.run("mkfs.ext4", "-q", "-m", "0", "-N", "32768", d.image)
	d.run("mount", "-o", d.options, d.image, d.Dir)
	d.Sync() // what mkfs and the mount have written is no part of the test
	return d
}

// NewMemoryDisk makes a small file system in memory. It can only be filled.
func NewMemoryDisk(tb testing.TB, bytes int) *Disk {
	tb.Helper()
	d := &Disk{Dir: tb.TempDir(), tb: tb}
	if err := unix.Mount("snipdb-test", d.Dir, "tmpfs", 0, fmt.Sprintf("size=%d,mode=0700", bytes)); err != nil {
		if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES) || errors.Is(err, unix.ENOSYS) {
			tb.Skipf("a small file system can't be mounted here (%v): run as root, with CAP_SYS_ADMIN", err)
		}
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := unix.Unmount(d.Dir, 0); err != nil {
			tb.Errorf("proctest: unmount %s: %v", d.Dir, err)
		}
	})
	return d
}

func (d *Disk) run(name string, args ...string) {
	d.tb.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		d.tb.Fatalf("proctest: %s %v: %v: %s", name, args, err, out)
	}
}

// Sync makes everything that was written to the disk so far survive a Cut.
func (d *Disk) Sync() {
	d.tb.Helper()
	d.run("sync", "-f", d.Dir)
}

// Cut simulates a power cut after the node was killed: data that was not synced is lost. It mounts a copy
// of the disk image, which does not have the data that the kernel still has in memory.
func (d *Disk) Cut() {
	d.tb.Helper()
	after := d.image + ".cut"
	d.run("cp", "--sparse=always", d.image, after)
	d.run("umount", d.Dir)
	if err := os.Rename(after, d.image); err != nil {
		d.tb.Fatal(err)
	}
	d.run("mount", "-o", d.options, d.image, d.Dir)
}

// remove unmounts the disk. Its nodes have ended.
func (d *Disk) remove() error {
	d.Thaw()
	var errs []error
	if mounted(d.Dir) {
		if out, err := exec.Command("umount", d.Dir).CombinedOutput(); err != nil {
			errs = append(errs, fmt.Errorf("umount: %w: %s", err, out))
		}
	}
	errs = append(errs, os.RemoveAll(d.image))
	if len(errs) == 1 {
		errs = append(errs, os.Remove(d.Dir))
	}
	_ = os.Remove(filepath.Dir(d.Dir)) // the last disk takes the folder with it
	return errors.Join(errs...)
}

func mounted(dir string) bool {
	text, err := os.ReadFile("/proc/self/mounts")
	return err == nil && strings.Contains(string(text), " "+dir+" ")
}

// removeStale removes the disks of killed test runs. Otherwise their processes may hang forever in a frozen
// disk.
func removeStale(tb testing.TB) {
	folders, _ := filepath.Glob(filepath.Join(diskFolder(), diskRoot+"*"))
	for _, folder := range folders {
		pid := strings.TrimPrefix(filepath.Base(folder), diskRoot)
		if _, err := os.Stat(filepath.Join("/proc", pid)); err == nil {
			continue
		}
		images, _ := filepath.Glob(filepath.Join(folder, "*.img"))
		for _, image := range images {
			d := &Disk{Dir: strings.TrimSuffix(image, ".img"), image: image, frozen: true}
			if err := d.remove(); err != nil {
				tb.Logf("what an earlier run left in %s can't be removed: %v", folder, err)
			}
		}
		_ = os.Remove(folder)
	}
}

// Freeze makes all writes to the disk hang until Thaw.
func (d *Disk) Freeze() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	// Without its mount the folder belongs to the machine's own file system.
	if !mounted(d.Dir) {
		return fmt.Errorf("proctest: freeze %s: it is not mounted", d.Dir)
	}
	if err := d.ioctl(fiFreeze); err != nil {
		return fmt.Errorf("proctest: freeze %s: %w", d.Dir, err)
	}
	d.frozen = true
	return nil
}

// Thaw ends Freeze. On a disk that is not frozen it does nothing.
func (d *Disk) Thaw() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.frozen && mounted(d.Dir) {
		_ = d.ioctl(fiThaw)
	}
	d.frozen = false
}

func (d *Disk) ioctl(request uint) error {
	fd, err := unix.Open(d.Dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.IoctlSetInt(fd, request, 0)
}

// Free returns the number of free bytes.
func (d *Disk) Free() int64 {
	d.tb.Helper()
	var stat unix.Statfs_t
	if err := unix.Statfs(d.Dir, &stat); err != nil {
		d.tb.Fatal(err)
	}
	return int64(stat.Bavail) * stat.Bsize
}

// ballast is the file that uses up the space.
func (d *Disk) ballast() string { return filepath.Join(d.Dir, "ballast") }

// Fill uses up the space except for so many bytes. The nodes keep writing, so there may be less.
func (d *Disk) Fill(leave int64) {
	d.tb.Helper()
	file, err := os.OpenFile(d.ballast(), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		d.tb.Fatal(err)
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		d.tb.Fatal(err)
	}
	const block = 4096
	size := info.Size()
	for n := d.Free() - leave; n >= block; {
		n = n / block * block
		switch err := unix.Fallocate(int(file.Fd()), 0, size, n); {
		case err == nil:
			size += n
			n = d.Free() - leave
		case errors.Is(err, unix.ENOSPC):
			n /= 2
		case !errors.Is(err, unix.EINTR):
			d.tb.Fatalf("proctest: fill %s: %v", d.Dir, err)
		}
	}
}

// Release gives the space back.
func (d *Disk) Release() {
	d.tb.Helper()
	if err := os.Remove(d.ballast()); err != nil && !errors.Is(err, os.ErrNotExist) {
		d.tb.Fatal(err)
	}
}
