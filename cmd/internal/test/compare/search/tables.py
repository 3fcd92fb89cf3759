"""The tables of make bench-search. A row that appears in several tables shows the same measurement in each."""

import sys
from collections.abc import Sequence
from statistics import geometric_mean, median
from typing import NamedTuple

import workload as rows
from metrics import TARGET_RECALL
from report import print_table, score

SERVER_ROWS = [rows.EXACT, rows.APPROXIMATE, *rows.EXACT_FILTERED, rows.OWNER, rows.EMPTY]
TUNED_ROWS = [rows.APPROXIMATE, *rows.APPROXIMATE_FILTERED]
TEXT_ROWS = [rows.QUESTIONS, rows.KEYWORDS]
HYBRID_ROWS = [rows.HYBRID_APPROXIMATE, rows.HYBRID_OWNER, rows.HYBRID_LARGE_OWNER]
LIBRARIES = ("Qdrant", "faiss", "tantivy")


class Figure(NamedTuple):
    row: str
    system: str
    microseconds: float
    recall: float | None = None  # Only a pure vector search has a ground truth to compute the recall from.


def medians(runs: Sequence[Sequence[Figure]]) -> list[Figure]:
    """Return each figure's median across the runs. All runs must list the same series in the same order."""
    figures = []
    for same in zip(*runs, strict=True):
        recalls = [figure.recall for figure in same if figure.recall is not None]
        microseconds = median(figure.microseconds for figure in same)
        figures.append(same[0]._replace(microseconds=microseconds, recall=median(recalls) if recalls else None))
    return figures


def cheapest(figures: list[Figure], row: str, *systems: str) -> Figure:
    candidates = [figure for figure in figures if figure.row == row and figure.system in systems]
    if not candidates:
        sys.exit(f"{row}: none of {', '.join(systems)} reaches a recall of {TARGET_RECALL}")
    return min(candidates, key=lambda figure: figure.microseconds)


def cells(ours: Figure, theirs: Figure) -> list[str]:
    """Return the times, their ratio and the recalls."""
    ratio = ours.microseconds / theirs.microseconds
    return [
        f"{ours.microseconds:,.0f} / {theirs.microseconds:,.0f}",
        f"{ratio:.2f}" if ratio >= 0.1 else f"{ratio:.3f}",
        " / ".join(score(figure.recall) for figure in (ours, theirs) if figure.recall is not None),
    ]


def print_servers(figures: list[Figure]) -> None:
    """Print snipdb's figures beside Chroma's. No mean is printed, because Chroma's slow filters would dominate it."""
    lines = [[row, *cells(cheapest(figures, row, "snipdb"), cheapest(figures, row, "Chroma"))] for row in SERVER_ROWS]
    print_table(["snipdb / Chroma", "µs of CPU time", "ratio", "recall@10"], lines)


def print_embedding(figures: list[Figure]) -> None:
    pairs = {"all documents": (rows.EMBEDDED, rows.HYBRID), "owner of 100": (rows.EMBEDDED_OWNER, rows.HYBRID_OWNER)}
    lines = []
    for scope, (embedded, given) in pairs.items():
        times, ratio, _ = cells(cheapest(figures, embedded, "snipdb"), cheapest(figures, given, "snipdb"))
        lines.append([f"hybrid, {scope}", times, ratio])
    print_table(["snipdb embeds the question / is given its vector", "µs of CPU time", "ratio"], lines)


def print_libraries(figures: list[Figure]) -> None:
    lines = []
    ratios = []
    for row in (rows.EXACT, *TUNED_ROWS, *TEXT_ROWS, *HYBRID_ROWS):
        ours = cheapest(figures, row, "snipdb")
        # snipdb's exact search and its approximate search are both compared with the libraries' approximate search,
        # which is timed only once.
        theirs = cheapest(figures, rows.APPROXIMATE if row == rows.EXACT else row, *LIBRARIES)
        lines.append([row, theirs.system, *cells(ours, theirs)])
        ratios.append(ours.microseconds / theirs.microseconds)
    print_table(["snipdb / fastest library", "library", "µs of CPU time", "ratio", "recall@10"], lines)
    overall = geometric_mean(ratios)
    print(f"The geometric mean is {overall:.2f}, and {geometric_mean(ratios[1:]):.2f} without the first row.")


def print_low_recalls(figures: list[Figure]) -> None:
    """Print each figure that misses the target recall. Chroma with its default settings is exempt."""
    for row, system, _, recall in figures:
        must_reach = system == "snipdb" or row in TUNED_ROWS
        if must_reach and recall is not None and recall < TARGET_RECALL:
            print(f'In the row "{row}", {system} misses a recall of {score(TARGET_RECALL)}.')
