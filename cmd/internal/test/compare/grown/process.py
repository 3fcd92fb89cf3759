"""A child process, with its CPU time, its writes to disk and its memory."""

import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

MB = 1e6
BLOCK_BYTES = 512  # the unit of stat and getrusage
WAIT_TIMEOUT = 3 * 3600  # seconds, enough to move millions of snippets to another shard
MEMORY_INTERVAL = 0.05  # seconds between samples; Linux keeps no peak of the anonymous memory


class StepError(Exception):
    """A step can't go on."""


def wait_until(what: str, done: Callable[[], object], pause: float = 0.02) -> None:
    deadline = time.monotonic() + WAIT_TIMEOUT
    while not done():
        if time.monotonic() > deadline:
            raise StepError(f"timed out waiting until {what}")
        time.sleep(pause)


def disk_bytes(folder: Path) -> int:
    """Return the size of a folder, in which hard links count once."""
    sizes = {}
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):  # a compaction has just removed it
                stat = Path(parent, name).stat()
                sizes[stat.st_ino] = stat.st_blocks * BLOCK_BYTES
    return sum(sizes.values())


class Usage(NamedTuple):
    cpu_seconds: float
    written_bytes: int


class Process:
    """A child process whose resource usage is measured. Its creator must call wait or stop."""

    def __init__(self, command: Sequence[str], log: Path, data_dir: Path | None = None) -> None:
        self.log = log
        self.data_dir = data_dir
        self.peak_memory = 0
        self.row_memory = 0  # the peak memory during the current row of the table; Row resets it
        self.ended = threading.Event()
        self._final_usage = Usage(0, 0)
        # Drop the user's SNIPDB* and SNIPCTL* variables. They could point at a real cluster, which the benchmark must
        # not touch.
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("SNIPDB", "SNIPCTL"))}
        with log.open("w") as output:
            self._child = subprocess.Popen(command, stdout=output, stderr=output, env=environment)  # noqa: S603
        self.pid = self._child.pid
        self._sampler = threading.Thread(target=self._sample_memory, daemon=True)
        self._sampler.start()

    def _proc(self, name: str) -> str:
        return Path(f"/proc/{self._child.pid}/{name}").read_text()

    def _sample_memory(self) -> None:
        while not self.ended.wait(MEMORY_INTERVAL):
            resident, shared = map(int, self._proc("statm").split()[1:3])
            anonymous = (resident - shared) * os.sysconf("SC_PAGE_SIZE")
            self.peak_memory = max(self.peak_memory, anonymous)
            self.row_memory = max(self.row_memory, anonymous)

    def usage(self) -> Usage:
        if self.has_exited():
            self.wait()
            return self._final_usage
        user, system = map(int, self._proc("stat").rpartition(")")[2].split()[11:13])
        io = dict(line.split(": ") for line in self._proc("io").splitlines())
        return Usage((user + system) / os.sysconf("SC_CLK_TCK"), int(io["write_bytes"]))

    def has_exited(self) -> bool:
        # Popen.poll would reap the process, and its resource usage would be lost.
        return self.ended.is_set() or bool(os.waitid(os.P_PID, self._child.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT))

    def wait(self) -> int:
        """Return the exit code."""
        if not self.ended.is_set():
            wait_until(f"{self.log.stem} exits", self.has_exited)
            self.ended.set()
            self._sampler.join()
            _, status, used = os.wait4(self._child.pid, 0)
            self._child.returncode = os.waitstatus_to_exitcode(status)
            self._final_usage = Usage(used.ru_utime + used.ru_stime, used.ru_oublock * BLOCK_BYTES)
        return self._child.returncode

    def succeed(self) -> None:
        if self.wait() != 0:
            raise self.exit_error()

    def exit_error(self) -> StepError:
        return StepError(f"{self.log.stem} has exited: {self.log.read_text().strip()[-1000:]}")

    def stop(self, how: signal.Signals) -> None:
        if not self.ended.is_set():
            os.kill(self._child.pid, how)
        self.wait()
