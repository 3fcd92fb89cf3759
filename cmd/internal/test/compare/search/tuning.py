"""Finds the cheapest settings with which the other systems reach the target recall on the benchmark's queries."""

import sys
from bisect import bisect_left
from collections.abc import Callable
from functools import partial
from pathlib import Path

from chroma import serve_chroma
from corpus import Corpus, Query
from libraries import Faiss, Qdrant, Setting
from metrics import TARGET_RECALL, neighbour_recall

EFFORTS = (8, 16, 24, 32, 48, 64, 80, 100, 128, 160, 200, 256, 320, 400, 512, 600, 700, 850, 1000, 1200, 1500, 2000)


def least_effort(recall: Callable[[int], float]) -> int | None:
    index = bisect_left(EFFORTS, TARGET_RECALL, key=recall)
    return EFFORTS[index] if index < len(EFFORTS) else None


def tune_library(library: Qdrant | Faiss, queries: list[Query], nearest: list[set[int]]) -> list[Setting]:
    """Return, for each oversampling factor, the setting with the least effort that reaches the target recall, if any.

    The caller has to time these settings to find the cheapest.
    """

    def recall(oversampling: int, effort: int) -> float:
        return neighbour_recall((library.prepare(query, Setting(effort, oversampling))() for query in queries), nearest)

    efforts = {oversampling: least_effort(partial(recall, oversampling)) for oversampling in library.oversamplings}
    return [Setting(effort, oversampling) for oversampling, effort in efforts.items() if effort]


def tune_chroma(corpus: Corpus, folder: Path, queries: list[Query], nearest: list[set[int]]) -> int:
    """Find the smallest ef that reaches the target recall, store it in the collection in `folder`, and return it."""

    def recall(ef: int) -> float:
        with serve_chroma(corpus, folder) as chroma:
            chroma.set_ef(ef)  # This takes effect, because the server doesn't load the index until the first search.
            return neighbour_recall((chroma.prepare(query)() for query in queries), nearest)

    ef = least_effort(recall)
    if not ef:
        sys.exit(f"Chroma doesn't reach a recall of {TARGET_RECALL}")
    with serve_chroma(corpus, folder) as chroma:
        chroma.set_ef(ef)
    return ef
