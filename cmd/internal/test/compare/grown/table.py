"""Measures a part of a step, and prints it as a row of a Markdown table."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Self

from node import COLLECTION, Node
from process import MB, disk_bytes
from run import Run

NAME_WIDTH = 44
DISK_INTERVAL = 0.3  # seconds between samples
WRITE_INTERVAL = 0.2  # seconds between the writes of the light load
SLOW_WRITE = 1  # seconds


def print_header(title: str) -> None:
    print(f"| {title:{NAME_WIDTH}} |  CPU s |  wrote |   sent | memory |   disk | wall s | notes |")
    print("| --- " * 8 + "|", flush=True)


class Row:
    """Measures a `with` block. Meanwhile the node, if one is given, gets a light load of writes without retries."""

    def __init__(self, run: Run, name: str, node: Node | None = None) -> None:
        self.notes: list[str] = []
        self.sent_bytes = 0.0  # bytes sent to another node; Row itself adds the bytes that go to the backup store
        self._run = run
        self._name = name
        self._node = node
        self._over = threading.Event()

    def __enter__(self) -> Self:
        for process in self._run.processes:
            process.row_memory = 0
        for node in self._run.nodes:
            node.retries = 0
        self._before = self._totals()
        self._threads = ThreadPoolExecutor(2)
        self._peak_disk = self._threads.submit(self._watch_disk)
        self._light_load = self._threads.submit(self._write)
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        self._over.set()
        self._threads.shutdown()
        cpu, written, backed_up, seconds = (now - then for now, then in zip(self._totals(), self._before, strict=True))
        memory = max((process.row_memory for process in self._run.processes), default=0)
        sizes = (max(written - backed_up, 0), self.sent_bytes + backed_up, memory, self._peak_disk.result())
        retries = sum(node.retries for node in self._run.nodes)
        if retries:
            self.notes.append(f"{retries} retries")
        if error:
            self.notes.insert(0, "FAILED")
        cells = [f"{self._name:{NAME_WIDTH}}", f"{cpu:6.2f}", *(f"{size / MB:6,.0f}" for size in sizes)]
        print("|", " | ".join([*cells, f"{seconds:6.1f}", "; ".join(self.notes)]), "|", flush=True)
        if not error:
            self._light_load.result()  # re-raises the exception, if any, that ended the background writes

    def _totals(self) -> tuple[float, ...]:
        used = [process.usage() for process in self._run.processes]
        cpu = sum(usage.cpu_seconds for usage in used)
        written = sum(usage.written_bytes for usage in used)
        return cpu, written, disk_bytes(self._run.backups), time.monotonic()

    def _watch_disk(self) -> int:
        peak = 0
        while True:
            for process in self._run.processes:
                if process.data_dir and not process.ended.is_set():
                    peak = max(peak, disk_bytes(process.data_dir))
            if self._over.wait(DISK_INTERVAL):
                return peak

    def _write(self) -> None:
        writes = 0
        failed = 0
        last_error = ""
        slowest = 0.0
        while self._node and not self._over.wait(WRITE_INTERVAL):
            began = time.monotonic()
            status, text = self._node.attempt("POST", COLLECTION + "/docs", self._run.data.new_document(1))
            slowest = max(slowest, time.monotonic() - began)
            writes += 1
            if status not in (200, 201):
                failed += 1
                last_error = f"{status} {text.strip()[:300]}"
        if failed:
            note = f"{failed} of {writes} writes failed"
            self.notes.append(note)
            self._run.failures.append(f"{self._name.strip()}: {note}, the last with {last_error}")
        if slowest > SLOW_WRITE:
            self.notes.append(f"a write took {slowest:.0f} s")
