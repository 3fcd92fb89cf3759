"""The CPU time of searches."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from statistics import median

from corpus import Search
from workload import QUERIES

WARM_UP = 20  # queries
ROUND = 40  # queries
ROUNDS = (QUERIES - WARM_UP) // ROUND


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

    def run(self, first: int, count: int) -> None:
        numbers = range(first, first + count, self.step)
        before = self.clock()
        hits = [self.searches[number]() for number in numbers]
        self.rounds.append((self.clock() - before) / len(numbers) * 1e6)
        self.hits.update(zip(numbers, hits, strict=True))

    def microseconds(self) -> float:
        return median(self.rounds[1:])


def measure(all_series: list[Series], before_round: Callable[[], None]) -> None:
    """Time all series in interleaved rounds, so that a brief slowdown of the machine doesn't hit only one series."""
    first = 0
    for count in [WARM_UP] + [ROUND] * ROUNDS:
        before_round()
        for series in all_series:
            series.run(first, count)
        first += count
