"""Gives the systems the same work in turns, checks their answers, and collects the rows of a table."""

import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from statistics import median

from beside_weaviate.snippets import Document, Snippets
from beside_weaviate.system import System
from corpus import Query
from metrics import neighbour_recall
from report import print_table, progress, score
from server import disk_mib

ROUNDS = 3
IDLE_SECONDS = 7
SAMPLE = 10  # Every tenth search has its recall computed, and every tenth written document is searched for.


def find(system: System, document: Document) -> None:
    if document.numbers[0] not in system.search(system.snippets.query_for(document)):
        sys.exit(f"{system.name} does not find {document.id}")


def put(system: System, document: Document) -> None:
    system.put(document)


def search(system: System, query: Query) -> list[int]:
    return system.search(query)


class Trial:
    def __init__(self, systems: list[System], snippets: Snippets, scale: float) -> None:
        self.snippets = snippets
        self._systems = systems  # snipdb is the first
        self._scale = scale
        self._rows: list[list[str]] = []
        self.measure_idle()

    def operations(self, per_round: int) -> int:
        return ROUNDS * max(SAMPLE, round(per_round * self._scale))

    def pause(self, seconds: float) -> None:
        time.sleep(seconds * self._scale)

    def _turns[Item](self, items: Sequence[Item]) -> Iterator[tuple[System, Sequence[Item]]]:
        """Give each system a third of the items in each round. Every other round has the opposite order."""
        for number in range(ROUNDS):
            some = items[len(items) * number // ROUNDS : len(items) * (number + 1) // ROUNDS]
            for system in reversed(self._systems) if number % 2 else self._systems:
                yield system, some

    def _add_row(self, name: str, figure: Callable[[System], float], recalls: Sequence[float] = ()) -> None:
        ours, *theirs = map(figure, self._systems)
        figures = [f"{value:,.0f}" for value in (ours, *theirs)]
        ratios = [f"{ours / value:.2f}" if value > 0 else "" for value in theirs]
        self._rows.append([name, *figures, *ratios, " / ".join(map(score, recalls))])
        progress(f"{name}: {' / '.join(figures)}")

    def print_table(self, title: str) -> None:
        names = [system.name for system in self._systems]
        print_table([title, *names, *(f"ratio to {name}" for name in names[1:]), "recall@10"], self._rows)

    def measure_idle(self) -> None:
        """Take the median of several seconds, so that one garbage collection doesn't lower all later figures."""
        rates = defaultdict(list)
        for _ in range(IDLE_SECONDS):
            marks = [system.mark() for system in self._systems]
            time.sleep(1)
            for system, first in zip(self._systems, marks, strict=True):
                last = system.mark()
                rates[system].append((last.cpu_seconds - first.cpu_seconds) / (last.time - first.time))
        for system in self._systems:
            system.idle = median(rates[system])

    def idle(self) -> None:
        self._add_row("idle, µs a second", lambda system: system.idle * 1e6)

    def memory(self, when: str) -> None:
        self._add_row(f"MiB of memory {when}", lambda system: system.servers[0].memory_mib())

    def disk(self) -> None:
        self._add_row("MiB of disk", lambda system: disk_mib(system.folder))

    def _measure[Item, Result](
        self, clients: int, items: Sequence[Item], work: Callable[[System, Item], Result]
    ) -> tuple[dict[System, float], dict[System, list[Result]]]:
        """Return each system's µs of CPU time for an item in the median round, and its results."""
        rounds = defaultdict(list)
        results: dict[System, list[Result]] = defaultdict(list)
        for system in self._systems:
            system.settle(0.25)
        with ThreadPoolExecutor(clients) as pool:
            for system, some in self._turns(items):
                before = system.mark()
                results[system] += pool.map(partial(work, system), some)
                rounds[system].append(system.used(before, system.settle(0.4)) / len(some) * 1e6)
        return {system: median(times) for system, times in rounds.items()}, results

    def _check_stored(self, documents: list[Document]) -> None:
        expected = sum(len(document.numbers) for document in self.snippets.stored.values())
        for system in self._systems:
            if (count := system.count()) != expected:
                sys.exit(f"{system.name} has {count} of {expected} snippets")
            for document in documents:
                find(system, document)

    def load(self, documents: list[Document], quiet_seconds: float) -> None:
        """Measure a bulk load, with a first search and with the work that the systems do in the pause after it."""
        first = {system: system.mark() for system in self._systems}
        for system, some in self._turns(documents):
            system.load(list(some))
            system.settle(1)
        for system in self._systems:
            find(system, documents[0])
            system.catch_up()
        self.pause(quiet_seconds)
        last = {system: system.settle(2) for system in self._systems}
        self.measure_idle()
        snippets = sum(len(document.numbers) for document in documents)
        self._add_row("bulk load, µs a snippet", lambda each: each.used(first[each], last[each]) / snippets * 1e6)
        self._check_stored([])  # Searches would warm the caches for the rows with an owner's first searches.

    def warm_up[Item](self, items: Sequence[Item], work: Callable[[System, Item], object]) -> None:
        for system in self._systems:
            for item in items:
                work(system, item)

    def write(
        self, name: str, clients: int, documents: list[Document], work: Callable[[System, Document], None] = put
    ) -> None:
        microseconds, _ = self._measure(clients, documents, work)
        self._add_row(f"{name}, {clients} at once, µs", microseconds.__getitem__)
        self._check_stored(documents[::SAMPLE])

    def search(self, name: str, clients: int, queries: list[Query]) -> None:
        microseconds, results = self._measure(clients, queries, search)
        for system, found in results.items():
            for query, hits in zip(queries, found, strict=True):
                self.snippets.check(system.name, query, hits)
            if found.count([]) > len(found) / 2:
                sys.exit(f"{system.name} finds nothing for most searches {name}")
        recalls = []
        if not queries[0].text:
            nearest = list(map(self.snippets.nearest, queries[::SAMPLE]))
            recalls = [neighbour_recall(results[system][::SAMPLE], nearest) for system in self._systems]
        self._add_row(f"{name}, {clients} at once, µs", microseconds.__getitem__, recalls)

    def restart(self, document: Document) -> None:
        """Measure the CPU time from a start until a search has found the document."""
        rounds = defaultdict(list)
        for system, _ in self._turns([]):
            system.stop()
            system.start()
            find(system, document)
            rounds[system].append(system.mark().cpu_seconds * 1e3)
            system.settle(0.5)
        self._add_row("restart and first search, ms", lambda system: median(rounds[system]))
