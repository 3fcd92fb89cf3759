"""Counts a request's disk reads: empties the page cache before the request, and sees which pages are cached after."""

import ctypes
import errno
import mmap
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple

LIBC = ctypes.CDLL(None, use_errno=True)
# The numbers are the same on amd64 and arm64.
SYS_PIDFD_OPEN = 434  # some builds of Python lack os.pidfd_open
SYS_PROCESS_MADVISE = 440
MADV_PAGEOUT = 21
MAX_ADVISED_BYTES = 1 << 30  # one call of process_madvise handles less than 2 GiB
DATA_SUFFIXES = (".sst", ".blob", ".cache")
MAX_READ_BYTES = 256 << 10  # cloud disks count a longer read as several
ONE_READ = re.compile(b"\x01{1,%d}" % (MAX_READ_BYTES // mmap.PAGESIZE))


class UnmeasurableError(Exception):
    """The files can't be taken out of the page cache here."""


class Reads(NamedTuple):
    requests: int
    size: int


class PageCache:
    """The cached pages of one process's data files."""

    def __init__(self, pid: int, folder: Path) -> None:
        self._pid = pid
        self._folder = folder.resolve()
        self._before: dict[str, bytes] = {}

    def _files(self) -> Iterator[BinaryIO]:
        for path in self._folder.rglob("*"):
            if path.suffix in DATA_SUFFIXES:
                with suppress(FileNotFoundError), path.open("rb") as file:  # a compaction may remove it
                    yield file

    def drop(self) -> None:
        self._unmap()
        self._before = {}
        for file in self._files():
            os.fdatasync(file)  # fadvise doesn't evict dirty pages
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            self._before[file.name] = _cached_pages(file)
        pages = b"".join(self._before.values())
        if pages.count(1) > len(pages) / 2:
            raise UnmeasurableError("the files stay in memory: set TMPDIR to a folder on a disk")

    def _unmap(self) -> None:
        """Page out the data files that the process has memory-mapped, because fadvise doesn't evict mapped pages."""
        for line in Path(f"/proc/{self._pid}/maps").read_text().splitlines():
            if str(self._folder) in line and line.endswith(DATA_SUFFIXES):
                start, end = (int(address, 16) for address in line.split()[0].split("-"))
                for address in range(start, end, MAX_ADVISED_BYTES):
                    self._page_out(address, min(end - address, MAX_ADVISED_BYTES))

    def _page_out(self, address: int, length: int) -> None:
        process = LIBC.syscall(SYS_PIDFD_OPEN, self._pid, 0)
        if process < 0:
            raise OSError(ctypes.get_errno(), "pidfd_open has failed")
        region = (ctypes.c_size_t * 2)(address, length)
        result = LIBC.syscall(SYS_PROCESS_MADVISE, process, region, ctypes.c_size_t(1), MADV_PAGEOUT, 0)
        os.close(process)
        if result < 0 and ctypes.get_errno() != errno.ENOMEM:  # ENOMEM: the process has unmapped the region
            reason = os.strerror(ctypes.get_errno())
            raise UnmeasurableError(f"evicting the spill file needs root and Linux 5.10: {reason}")

    def reads(self) -> Reads:
        """Return what has entered the page cache since drop. A run of adjacent pages counts as one read."""
        requests = 0
        pages = 0
        for file in self._files():
            # Ignore pages that were appended since drop. They are cached because they were written, not read.
            before = self._before.get(file.name, b"")
            now = _cached_pages(file)[: len(before)]
            entered = int.from_bytes(now, "little") & ~int.from_bytes(before, "little")
            runs = ONE_READ.findall(entered.to_bytes(len(now), "little"))
            requests += len(runs)
            pages += sum(map(len, runs))
        return Reads(requests, pages * mmap.PAGESIZE)


def _cached_pages(file: BinaryIO) -> bytes:
    """Return a byte for each page of a file, which is 1 if the page is in the page cache."""
    size = os.fstat(file.fileno()).st_size
    if size == 0:
        return b""
    flags = ctypes.create_string_buffer((size + mmap.PAGESIZE - 1) // mmap.PAGESIZE)
    with mmap.mmap(file.fileno(), size, access=mmap.ACCESS_COPY) as mapped:
        if LIBC.mincore(ctypes.byref(ctypes.c_char.from_buffer(mapped)), ctypes.c_size_t(size), flags) != 0:
            raise UnmeasurableError(f"mincore: {os.strerror(ctypes.get_errno())}")
    return flags.raw
