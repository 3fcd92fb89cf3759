"""make bench-search: the CPU time of searches in a large collection, beside Chroma's server and three libraries."""

import argparse
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

import million
import tables
import workload
from chroma import serve_chroma
from collection import Collection
from corpus import Corpus
from node import MINILM, serve
from peers import Peers
from report import progress
from server import disk_mib, wait_until
from tables import Figure
from timing import Series, measure, read_files
from workload import EMPTY, EXACT, Rows

REST_SECONDS = 150  # a node frees its Raft log after a minute without writes, and replaced files after another


class Run(NamedTuple):
    figures: list[Figure]
    snipdb_mib: float
    chroma_mib: float


class Benchmark:
    def __init__(self, program: str, folder: Path, corpus: Corpus, rows: Rows) -> None:
        self._program = program
        self._folder = folder
        self._corpus = corpus
        self._rows = rows
        self.data_dir = folder / "snipdb"
        self.nearest = {name: corpus.all_nearest(row) for name, row in rows.items() if not row[0].text}

    @contextmanager
    def serve_snipdb(self) -> Iterator[Collection]:
        with serve(self._program, f"--model={MINILM}", data_dir=self.data_dir) as node:
            yield Collection(node, self._corpus)

    def run(self, peers: Peers) -> Run:
        """Measure one run. The servers start anew, so that their caches hold nothing from an earlier run."""
        with (
            self.serve_snipdb() as snipdb,
            serve_chroma(self._corpus, peers.default_chroma) as default,
            serve_chroma(self._corpus, peers.tuned_chroma) as tuned,
        ):

            def before_round() -> None:
                wait_until("the node is idle", snipdb.node.is_idle)
                read_files(self._folder)

            snipdb.await_indexes()
            series = [*self._snipdb_series(snipdb), *peers.chroma_series(default, tuned), *peers.library_series()]
            measure(series, before_round)
            figures = [one.figure(self._corpus, self._rows, self.nearest) for one in series]
            return Run(figures, snipdb.node.memory_mib(), default.server.memory_mib())

    def _snipdb_series(self, snipdb: Collection) -> list[Series]:
        searches = {name: list(map(snipdb.prepare, row)) for name, row in self._rows.items()}
        searches[EMPTY] = [snipdb.prepare(query, "empty") for query in self._rows[EXACT]]
        return [Series(name, snipdb.name, row, snipdb.node.cpu_seconds) for name, row in searches.items()]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="path of snipdb")
    parser.add_argument("data", type=Path, help="folder with the data sets")
    parser.add_argument("--size", type=int, choices=(workload.SIZE, million.SIZE), help="how many texts are searched")
    parser.add_argument("--runs", type=int, default=3, help="how many runs the medians are taken of")
    args = parser.parse_args()
    if args.runs < 1:
        parser.error("--runs must be at least 1")
    if args.size == million.SIZE:
        million.main(args.program, args.data, args.runs)
        return
    corpus, rows = workload.load(args.program, args.data)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="snipdb-bench-")))
        benchmark = Benchmark(args.program, folder, corpus, rows)
        progress("filling snipdb")
        with benchmark.serve_snipdb() as snipdb:
            snipdb.fill()
            snipdb.await_indexes()
            progress(f"snipdb rests for {REST_SECONDS} s")
            time.sleep(REST_SECONDS)
        peers = Peers(stack, folder, corpus, rows, benchmark.nearest)
        runs = []
        for number in range(args.runs):
            progress(f"run {number + 1} of {args.runs}")
            runs.append(benchmark.run(peers))
        figures = tables.medians([run.figures for run in runs])
        tables.print_servers(figures)
        print(f"In the second row, Chroma has `ef_search` {peers.chroma_ef}.")
        ours = median(run.snipdb_mib for run in runs)
        theirs = median(run.chroma_mib for run in runs)
        print(f"After the searches, snipdb with its model has {ours:.0f} MiB of anonymous memory, Chroma {theirs:.0f}.")
        print(f"On disk, they have {disk_mib(benchmark.data_dir):.0f} and {disk_mib(peers.default_chroma):.0f} MiB.\n")
        tables.print_embedding(figures)
        tables.print_libraries(figures)
        tables.print_low_recalls(figures)


if __name__ == "__main__":
    main()
