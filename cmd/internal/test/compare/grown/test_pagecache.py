import mmap
import os
from pathlib import Path

import pytest

from pagecache import PageCache, Reads, UnmeasurableError


def test_adjacent_pages_are_one_read(tmp_path: Path) -> None:
    path = tmp_path / "1.sst"
    path.write_bytes(os.urandom(100 * mmap.PAGESIZE))
    cache = PageCache(os.getpid(), tmp_path)
    try:
        cache.drop()
    except UnmeasurableError as error:
        pytest.skip(str(error))
    assert cache.reads() == Reads(0, 0)
    with path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)  # no read-ahead
        for page in (10, 11, 50):
            os.pread(file.fileno(), 1, page * mmap.PAGESIZE)
    assert cache.reads() == Reads(2, 3 * mmap.PAGESIZE)
