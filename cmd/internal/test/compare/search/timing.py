"""The CPU time of searches."""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

from corpus import Corpus, Search
from metrics import neighbour_recall
from tables import Figure
from workload import EMPTY, Rows

WARM_UP = 20  # queries
ROUNDS = 3  # They share the other queries.


@dataclass
class Series:
    """One system's searches for one table row. Each search runs once. With a step of n, only every nth search runs."""

    row: str
    system: str
    searches: list[Search]
    clock: Callable[[], float] = time.process_time
    step: int = 1
    hits: dict[int, Sequence[int]] = field(default_factory=dict)  # by the number of the query
    # The mean µs per search in each round. The first round is the warm-up.
    rounds: list[float] = field(default_factory=list)

    def run_round(self) -> None:
        each = (len(self.searches) - WARM_UP) // ROUNDS
        end = WARM_UP + len(self.rounds) * each
        numbers = range(end - each if self.rounds else 0, end, self.step)
        before = self.clock()
        hits = [self.searches[number]() for number in numbers]
        self.rounds.append((self.clock() - before) / len(numbers) * 1e6)
        self.hits.update(zip(numbers, hits, strict=True))

    def microseconds(self) -> float:
        return median(self.rounds[1:])

    def figure(self, corpus: Corpus, rows: Rows, nearest: dict[str, list[set[int]]]) -> Figure:
        """Check the hits, and return the series' result. It has a recall if `nearest` has the row's true hits."""
        if self.row != EMPTY:
            for number, hits in self.hits.items():
                corpus.check(self.system, rows[self.row][number], hits)
        recall = None
        if self.row in nearest:
            recall = neighbour_recall(self.hits.values(), (nearest[self.row][number] for number in self.hits))
        return Figure(self.row, self.system, self.microseconds(), recall)


def read_files(folder: Path) -> None:
    """Bring all files into the page cache. Some virtual machines empty it unasked, and a disk read costs CPU time."""
    buffer = bytearray(2**18)
    for path in filter(Path.is_file, folder.rglob("*")):
        with suppress(FileNotFoundError), path.open("rb", buffering=0) as file:  # A server may have just deleted it.
            while file.readinto(buffer):
                pass


def measure(all_series: list[Series], before_round: Callable[[], None]) -> None:
    """Time all series in interleaved rounds, so that a brief slowdown of the machine doesn't hit only one series."""
    for _ in range(1 + ROUNDS):
        before_round()
        for series in all_series:
            series.run_round()
