"""The CPU time of searches, and the table that compares snipdb with its fastest peer."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from statistics import geometric_mean, mean, median

from metrics import LIMIT
from report import print_table, score
from workload import QUERIES, Search

TARGET_RECALL = 0.99
WARM_UP = 30  # queries
ROUND = 40  # queries
ROUNDS = (QUERIES - WARM_UP) // ROUND


@dataclass
class Series:
    """One system's searches for a row. Each runs once."""

    system: str
    searches: list[Search]
    clock: Callable[[], float] = time.process_time
    hits: list[Sequence[int]] = field(default_factory=list)
    rounds: list[float] = field(default_factory=list)  # µs of a search. The first round is the warm-up.

    def run_next(self, count: int) -> None:
        searches = self.searches[len(self.hits) :][:count]
        before = self.clock()
        self.hits += [search() for search in searches]
        self.rounds.append((self.clock() - before) / count * 1e6)

    def microseconds(self) -> float:
        return median(self.rounds[1:])


@dataclass
class Row:
    name: str
    snipdb: Series
    peers: list[Series]
    nearest: list[set[int]] | None = None  # the true hits of each search, if it is by vector alone


def measure(all_series: list[Series]) -> None:
    """The series take turns, so that a slow moment of the machine doesn't fall on one of them."""
    for count in [WARM_UP] + [ROUND] * ROUNDS:
        for series in all_series:
            series.run_next(count)


def neighbour_recall(hits: Sequence[Sequence[int]], nearest: Sequence[set[int]]) -> float:
    return mean(len(true.intersection(found)) for found, true in zip(hits, nearest, strict=True)) / LIMIT


def print_comparison(rows: list[Row]) -> None:
    lines = []
    ratios = []
    for row in rows:
        peer = min(row.peers, key=Series.microseconds)
        ratios.append(row.snipdb.microseconds() / peer.microseconds())
        both = (row.snipdb, peer)
        times = " / ".join(f"{series.microseconds():,.0f}" for series in both)
        recalls = " / ".join(score(neighbour_recall(series.hits, row.nearest)) for series in both if row.nearest)
        lines.append([row.name, peer.system, times, f"{ratios[-1]:.2f}", recalls])
    print_table(["snipdb / fastest peer", "peer", "µs of CPU time", "ratio", "recall@10"], lines)
    overall = geometric_mean(ratios)
    print(f"The geometric mean is {overall:.2f}, and {geometric_mean(ratios[1:]):.2f} without the first row.")
    for row in rows:
        if row.nearest and neighbour_recall(row.snipdb.hits, row.nearest) < TARGET_RECALL:
            print(f'In the row "{row.name}", snipdb misses the recall that the peers had to reach.')
