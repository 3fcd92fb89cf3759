package vector

import (
	"os"
	"runtime"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"
)

// Searches read spilled rows through a memory map of the spill file, which costs no system call for each row. If the
// disk fails or the file is truncated, reading the map raises SIGBUS. Only Go code can recover from that, so the
// kernels, which are C, never see the map: they get copies of the rows.

// mapping is a memory map of a file from its start. The garbage collector unmaps it. It has no bytes if the file
// system can't map the file.
type mapping struct{ bytes []byte }

// mapUpTo returns a memory map that covers at least the first end bytes of the file.
func (f *File) mapUpTo(end int64) *mapping {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.newest != nil && int64(len(f.newest.bytes)) >= end {
		return f.newest
	}
	conn, err := f.SyscallConn()
	if err != nil {
		return new(mapping)
	}
	var bytes []byte
	// The map is longer than needed, so that a growing file gets few of them.
	closed := conn.Control(func(fd uintptr) {
		bytes, err = syscall.Mmap(int(fd), 0, int(2*end), syscall.PROT_READ, syscall.MAP_SHARED)
	})
	if closed != nil || err != nil {
		return new(mapping)
	}
	// By default the kernel reads 128 KiB or more around each page fault, and so fetches hundreds of other owners'
	// rows.
	_ = unix.Madvise(bytes, unix.MADV_RANDOM) // only a hint
	f.newest = &mapping{bytes}
	runtime.AddCleanup(f.newest, func(bytes []byte) { _ = syscall.Munmap(bytes) }, bytes)
	return f.newest
}

// read fills a buffer from an offset on. It leaves the buffer partly filled and returns false after a fault.
func (m *mapping) read(buffer []byte, at int64) (ok bool) {
	source := m.bytes[at:]
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	// Only a fault makes copy panic. The panic's value doesn't always show that: an emulator may report the address 0.
	defer func() { _ = recover() }()
	copy(buffer, source)
	runtime.KeepAlive(m)
	return true
}

// advise gives the kernel a hint about the bytes [from, to) of the file.
func (m *mapping) advise(from, to int64, advice int) {
	if m.bytes != nil {
		_ = unix.Madvise(m.bytes[from&^int64(os.Getpagesize()-1):to], advice) // madvise needs the start of a page
		runtime.KeepAlive(m)
	}
}

// offsetOf returns where the record of a row is in the file.
func (c *Chunk) offsetOf(extent *fileExtent, i int) int64 {
	if extent.offsets != nil {
		return extent.offsets[i]
	}
	return extent.at + int64(i*c.recordBytes())
}

// endOf returns where the record of a row ends in the file.
func (c *Chunk) endOf(extent *fileExtent, i int) int64 {
	return c.offsetOf(extent, i) + int64(c.recordBytes())
}

// mapped returns a memory map of the file that covers the records of a chunk.
func (c *Chunk) mapped(extent *fileExtent) *mapping {
	m := extent.mapped.Load()
	if m == nil {
		m = extent.file.mapUpTo(c.endOf(extent, c.capacity()-1))
		extent.mapped.Store(m)
	}
	return m
}

// releasePages takes the pages of a chunk out of the memory map, so that a resident chunk doesn't count twice in the
// memory of the process. A search that still reads them gets them again from the file.
func (c *Chunk) releasePages() {
	extent := c.inFile.Load()
	if m := extent.mapped.Load(); m != nil {
		m.advise(extent.at, c.endOf(extent, c.capacity()-1), unix.MADV_DONTNEED)
	}
}

const (
	// prefetchBytes is the size limit of one prefetch request, because the kernel truncates a request to the disk's
	// read-ahead size.
	prefetchBytes = 120 << 10
	// bytesPerRead is the cost of one read operation, expressed in bytes. A cloud disk limits both IOPS and throughput,
	// and one read uses about the same share of the IOPS as this many bytes use of the throughput.
	bytesPerRead = 40 << 10
)

// prefetch starts to read the rows [from, to) from the disk, if they are spilled. It doesn't wait for them.
func (c *Chunk) prefetch(from, to int) {
	if c.block.Load() != nil {
		return
	}
	extent := c.inFile.Load()
	for from < to {
		next := c.runEnd(extent, from, to)
		end := c.endOf(extent, next-1)
		for at := c.offsetOf(extent, from); at < end; at += prefetchBytes {
			c.mapped(extent).advise(at, min(at+prefetchBytes, end), unix.MADV_WILLNEED)
		}
		from = next
	}
}

// readAhead prefetches all rows in [from, to) if that is cheaper than one page fault for each row that the caller
// needs. wanted is the number of the needed rows.
func (c *Chunk) readAhead(from, to, wanted int) {
	if bytes := (to - from) * c.recordBytes(); bytes > os.Getpagesize() && bytes <= wanted*bytesPerRead {
		c.prefetch(from, to)
	}
}

// readRecord copies a row from the spill file. It returns false if the file is damaged.
func (c *Chunk) readRecord(i int, to record) (ok bool) {
	extent := c.inFile.Load()
	if m := c.mapped(extent); m.bytes != nil {
		ok = m.read(memoryOf(to), c.offsetOf(extent, i))
	} else {
		_, err := extent.file.ReadAt(memoryOf(to), c.offsetOf(extent, i))
		ok = err == nil
	}
	ok = ok && to.tail().sum == to.checksum(c.numbers[i])
	if !ok {
		extent.file.damaged.Store(true)
	}
	return ok
}
