package vector

import (
	"hash/crc32"
	"os"
	"runtime"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"
)

// Searches read spilled rows through a memory map of the spill file, which costs no system call for each row. If the
// disk fails or the file is truncated, reading the map raises SIGBUS. Only Go code can recover from that, so the
// kernels, which are C, never see the map: they get copies of the rows.

// mapping is a memory map of a file from its start. The garbage collector unmaps it.
type mapping struct{ bytes []byte }

// mapUpTo returns a map that reaches an offset, or nil if the file can't be mapped.
func (f *File) mapUpTo(end int64) *mapping {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.newest != nil && int64(len(f.newest.bytes)) >= end {
		return f.newest
	}
	conn, err := f.SyscallConn()
	if err != nil {
		return nil
	}
	var bytes []byte
	// The map is longer than needed, so that a growing file gets few of them.
	closed := conn.Control(func(fd uintptr) {
		bytes, err = syscall.Mmap(int(fd), 0, int(2*end), syscall.PROT_READ, syscall.MAP_SHARED)
	})
	if closed != nil || err != nil {
		return nil
	}
	f.newest = &mapping{bytes}
	runtime.AddCleanup(f.newest, func(bytes []byte) { _ = syscall.Munmap(bytes) }, bytes)
	return f.newest
}

// read fills a buffer from an offset on. It leaves the buffer partly filled and returns false after a fault.
func (m *mapping) read(buffer []byte, at int64) (ok bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if fault := recover(); fault != nil {
			if _, isFault := fault.(interface{ Addr() uintptr }); !isFault {
				panic(fault)
			}
		}
	}()
	copy(buffer, m.bytes[at:])
	runtime.KeepAlive(m)
	return true
}

// mappedChunk is what it takes to read single rows of a chunk from the spill file.
type mappedChunk struct {
	*mapping // nil: the file system can't map the file
	// sums has the CRC-32C of each row. The file only has a checksum of the whole chunk.
	sums []uint32
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// mapped returns the mappedChunk of a chunk that is in a file, or nil if the file is damaged. The first call reads and
// verifies the whole chunk.
func (c *Chunk) mapped(extent *fileExtent) *mappedChunk {
	if m := extent.mapped.Load(); m != nil {
		return m
	}
	bytes := memoryOf(c.Read(make([]int8, len(c.params)*c.dim)))
	if bytes == nil {
		return nil
	}
	m := &mappedChunk{extent.file.mapUpTo(extent.at + int64(len(bytes))), make([]uint32, len(c.params))}
	for i := range m.sums {
		m.sums[i] = crc32.Checksum(bytes[i*c.dim:][:c.dim], castagnoli)
	}
	extent.mapped.Store(m)
	return m
}

// releasePages takes the pages of a chunk out of the memory map, so that a resident chunk doesn't count twice in the
// memory of the process. A search that still reads them gets them again from the file.
func (c *Chunk) releasePages() {
	extent := c.inFile.Load()
	if m := extent.mapped.Load(); m != nil && m.mapping != nil {
		from := extent.at &^ int64(os.Getpagesize()-1) // madvise needs the start of a page
		to := extent.at + int64(len(c.params)*c.dim)
		_ = unix.Madvise(m.bytes[from:to], unix.MADV_DONTNEED) // only a hint
		runtime.KeepAlive(m)
	}
}

// readRow copies the quantized values of a row from the spill file. It returns false if the file is damaged.
func (c *Chunk) readRow(i int, to []int8) (ok bool) {
	extent := c.inFile.Load()
	m := c.mapped(extent)
	if m == nil {
		return false
	}
	row := memoryOf(to)
	at := extent.at + int64(i*c.dim)
	if m.mapping != nil {
		ok = m.read(row, at)
	} else {
		_, err := extent.file.ReadAt(row, at)
		ok = err == nil
	}
	ok = ok && crc32.Checksum(row, castagnoli) == m.sums[i]
	if !ok {
		extent.file.damaged.Store(true)
	}
	return ok
}
