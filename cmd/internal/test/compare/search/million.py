"""make bench-search SIZE=1000000: searches of a million snippets of one owner, beside Qdrant's library."""

import hashlib
import random
import tempfile
from contextlib import closing
from dataclasses import replace
from itertools import chain, islice
from pathlib import Path
from statistics import median

import numpy as np

import passages
import readers
import tables
from cache import kept
from collection import Collection
from corpus import Corpus, Query
from libraries import Qdrant, Setting
from node import serve
from report import print_table, progress
from server import wait_until
from tables import Figure
from timing import Series, measure, read_files
from tuning import tune_library
from workload import APPROXIMATE, APPROXIMATE_FILTERED, EXACT, HYBRID, HYBRID_APPROXIMATE, QUERIES, Rows, embed

SIZE = 1_000_000
HELD_OUT = 3000  # passages that serve as queries, and to warm up
WARM_UP = 1500  # keyword searches. A node builds the dictionaries of its text index only for segments that are in use.
MODEL = "minishlab/potion-retrieval-32M"  # A transformer would take hours.
DIMENSION = 384  # The model's first dimensions are its most important ones.
OWNER = "all"
# The two rows that are compared at equal recall have more queries, because the recall rests on a few hard ones.
MANY_QUERIES = 440

TEXT = "text"
FILTERED = ", filter matches 10 %"
NAMED = ", owner named"
# With a filter that matches half of the snippets, Qdrant doesn't reach the recall at any effort that is tried.
TUNED_ROWS = [APPROXIMATE, *APPROXIMATE_FILTERED[:2]]
PAIRED_ROWS = [row + where for row in (TEXT, APPROXIMATE, HYBRID_APPROXIMATE) for where in ("", FILTERED)]


def make_rows(asked: list[Query]) -> Rows:
    """Return the queries of each row. No vector repeats, nor any text, because its hits would be cached."""
    texts = (Query(query.text) for query in asked)
    unused = iter(asked)
    vectors = (Query(vector=query.vector) for query in unused)
    rows = {EXACT: list(islice(vectors, QUERIES))}
    rows[APPROXIMATE_FILTERED[0]] = [replace(query, tag="p1", approximate=True) for query in islice(vectors, QUERIES)]
    for mode, source in ((TEXT, texts), (APPROXIMATE, vectors), (HYBRID_APPROXIMATE, unused)):
        for where, tag in (("", ""), (FILTERED, "p10")):
            for who, owner in (("", ""), (NAMED, OWNER)):
                count = QUERIES if tag or owner or mode == TEXT else MANY_QUERIES
                queries = islice(source, count)
                rows[mode + where + who] = [replace(query, tag=tag, owner=owner, approximate=True) for query in queries]
    rows[HYBRID] = list(islice(unused, QUERIES))
    return rows


def load(program: str, folder: Path) -> tuple[Corpus, Rows, list[str]]:
    """Return the corpus, the queries, which alternate between questions and passages, and the texts to warm up with."""
    texts = passages.read(folder, SIZE + HELD_OUT)
    questions = sorted({query.text for query in readers.xquad(folder).queries})
    random.Random(1).shuffle(texts)
    random.Random(1).shuffle(questions)
    asked = list(chain.from_iterable(zip(questions, texts[SIZE + WARM_UP :], strict=False)))
    corpus = Corpus(texts[:SIZE], embed(program, texts[:SIZE], MODEL, DIMENSION))
    corpus.owners = np.full(SIZE, OWNER)
    rows = make_rows(list(map(Query, asked, embed(program, asked, MODEL, DIMENSION), strict=True)))
    return corpus, rows, texts[SIZE : SIZE + WARM_UP]


def loaded_node(program: str, corpus: Corpus) -> Path:
    """Return the cached data directory into which this very program has loaded the corpus."""

    def fill(folder: Path) -> None:
        with serve(program, data_dir=folder) as node:
            snipdb = Collection(node, corpus)
            snipdb.fill()
            snipdb.await_indexes()

    return kept("snipdb", [corpus.digest(), hashlib.sha256(Path(program).read_bytes()).hexdigest()], fill)


def warm_up(snipdb: Collection, texts: list[str]) -> None:
    """Make the node build all that it builds on demand, which would otherwise count as the cost of a few searches."""
    snipdb.await_indexes()
    for vector in snipdb.corpus.vectors[:20]:
        snipdb.prepare(Query(vector=vector))()
    for number, text in enumerate(texts):
        snipdb.prepare(Query(text, owner=OWNER if number % 2 else ""))()


class Benchmark:
    def __init__(self, program: str, data: Path) -> None:
        self.corpus, self._rows, self._warm_up = load(program, data)
        self._program = program
        self._data_dir = loaded_node(program, self.corpus)
        self._nearest = {name: self.corpus.all_nearest(row) for name, row in self._rows.items() if not row[0].text}
        self.peaks_mib: list[float] = []

    def tune(self, qdrant: Qdrant) -> dict[str, list[Setting]]:
        qdrant.oversamplings = (2, 4)  # Among so many vectors, Qdrant misses the recall without oversampling.
        settings = {row: tune_library(qdrant, self._rows[row], self._nearest[row]) for row in TUNED_ROWS}
        # As among 100,000 texts, a hybrid search has the least effort that a search by vector needs.
        settings[HYBRID_APPROXIMATE] = [Setting(min(settings[APPROXIMATE]).effort, 1)]
        return settings

    def run(self, qdrant: Qdrant, settings: dict[str, list[Setting]], qdrant_dir: Path) -> list[Figure]:
        """Measure one run. The node starts anew, so that its caches hold nothing from an earlier run."""
        rows = self._rows
        with serve(self._program, data_dir=self._data_dir) as node:

            def before_round() -> None:
                wait_until("the node is idle", node.is_idle)
                read_files(self._data_dir)
                read_files(qdrant_dir)

            snipdb = Collection(node, self.corpus)
            warm_up(snipdb, self._warm_up)
            series = []
            for name, row in rows.items():
                series.append(Series(name, snipdb.name, list(map(snipdb.prepare, row)), node.cpu_seconds))
                series += [
                    Series(name, qdrant.name, [qdrant.prepare(query, setting) for query in row])
                    for setting in settings.get(name, [])
                ]
            measure(series, before_round)
            self.peaks_mib.append(node.memory_mib("VmHWM"))
            if HYBRID_APPROXIMATE not in self._nearest:
                exact = (replace(query, approximate=False) for query in rows[HYBRID_APPROXIMATE])
                self._nearest[HYBRID_APPROXIMATE] = [set(snipdb.prepare(query)()) for query in exact]
        # Qdrant fuses in another way, so the hits of snipdb's exact hybrid search are no truth for it.
        by_vector = {name: nearest for name, nearest in self._nearest.items() if name != HYBRID_APPROXIMATE}
        nearest = {snipdb.name: self._nearest, qdrant.name: by_vector}
        return [one.figure(self.corpus, rows, nearest[one.system]) for one in series]


def print_tables(figures: list[Figure]) -> None:
    def ours(row: str) -> Figure:
        return tables.cheapest(figures, row, "snipdb")

    # Qdrant's searches are approximate in all rows.
    compared = {EXACT: APPROXIMATE} | {row: row for row in TUNED_ROWS}
    compared |= {HYBRID: HYBRID_APPROXIMATE, HYBRID_APPROXIMATE: HYBRID_APPROXIMATE}
    lines = [[row, *tables.cells(ours(row), tables.cheapest(figures, its, "Qdrant"))] for row, its in compared.items()]
    print_table(["snipdb / Qdrant's library", "µs of CPU time", "ratio", "recall@10"], lines)
    lines = [[row, *tables.cells(ours(row + NAMED), ours(row))] for row in PAIRED_ROWS]
    print_table(["the owner is named / isn't", "µs of CPU time", "ratio", "recall@10"], lines)
    tables.print_low_recalls(figures)


def main(program: str, data: Path, runs: int) -> None:
    benchmark = Benchmark(program, data)
    with tempfile.TemporaryDirectory(prefix="snipdb-bench-") as scratch:
        folder = Path(scratch, "qdrant")
        with closing(Qdrant(benchmark.corpus, folder)) as qdrant:
            progress("tuning Qdrant")
            settings = benchmark.tune(qdrant)
            progress(f"its settings are {settings}")
            figures = []
            for number in range(runs):
                progress(f"run {number + 1} of {runs}")
                figures.append(benchmark.run(qdrant, settings, folder))
    print_tables(tables.medians(figures))
    print(f"snipdb's memory peaks at {median(benchmark.peaks_mib):,.0f} MiB.")
