"""What the benchmark asks of snipdb and of Weaviate, and what their processes use."""

import itertools
import time
from abc import ABC, abstractmethod
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from beside_weaviate.snippets import Document, Snippets
from corpus import Query
from server import Server, wait_until

CLIENTS = 16  # the most that call a system at once
PORTS = itertools.count(7100, 10)  # In a new network namespace, all ports are free.


class Mark(NamedTuple):
    cpu_seconds: float
    time: float


class System(ABC):
    def __init__(self, name: str, parent: Path, nodes: int, snippets: Snippets) -> None:
        self.name = name
        self.folder = parent / name
        self.folder.mkdir()
        self.ports = [next(PORTS) for _ in range(nodes)]
        self.snippets = snippets
        self.servers: list[Server] = []
        self.idle = 0.0  # seconds of CPU time a second
        self._running = ExitStack()

    @abstractmethod
    def start(self) -> None: ...

    @abstractmethod
    def create(self) -> None:
        """Create the empty collection."""

    @abstractmethod
    def load(self, documents: list[Document]) -> None: ...

    @abstractmethod
    def put(self, document: Document) -> None: ...

    @abstractmethod
    def search(self, query: Query) -> list[int]:
        """Return the numbers of the snippets that were found."""

    @abstractmethod
    def count(self) -> int:
        """Return the number of stored snippets."""

    def catch_up(self) -> None:  # noqa: B027
        """Do the work that the system would put off for longer than the benchmark waits."""

    def stop(self) -> None:
        self._running.close()

    def mark(self) -> Mark:
        return Mark(sum(server.cpu_seconds() for server in self.servers), time.monotonic())

    def used(self, first: Mark, last: Mark) -> float:
        """Return the seconds of CPU time between the marks, less those that an idle system takes."""
        return last.cpu_seconds - first.cpu_seconds - self.idle * (last.time - first.time)

    def settle(self, seconds: float) -> Mark:
        """Wait until the system has been idle for that long."""

        def is_idle() -> bool:
            before = self.mark()
            time.sleep(seconds)
            return self.used(before, self.mark()) < seconds * (0.02 + self.idle)

        wait_until(f"{self.name} is idle", is_idle)
        return self.mark()
