"""The systems that make bench-search compares with, loaded and tuned, and the rows that each takes part in."""

import shutil
from contextlib import ExitStack, closing
from pathlib import Path

from cache import kept_index
from chroma import Chroma, build_chroma
from corpus import Corpus
from libraries import Faiss, Qdrant, Setting, Tantivy
from report import progress
from tables import HYBRID_ROWS, TEXT_ROWS, TUNED_ROWS
from timing import Series
from tuning import tune_chroma, tune_library
from workload import APPROXIMATE, EMPTY, EXACT, EXACT_FILTERED, OWNER, Rows

# Chroma's filters are so slow that it runs only every fifth filtered query. The queries alternate between questions and
# held-out definitions, so the step must be odd to include both kinds.
CHROMA_FILTER_STEP = 5


class Peers:
    """The systems that snipdb is compared with. They work on copies in `folder`, so the cached indexes never change."""

    def __init__(
        self, stack: ExitStack, folder: Path, corpus: Corpus, rows: Rows, nearest: dict[str, list[set[int]]]
    ) -> None:
        self._rows = rows
        # Chroma sets ef per collection, not per query, so the default ef and the tuned ef each need their own server.
        self.default_chroma = folder / "chroma"
        self.tuned_chroma = folder / "chroma-tuned"
        for copy in (self.default_chroma, self.tuned_chroma):
            shutil.copytree(kept_index("chromadb", build_chroma, corpus), copy)
        self._qdrant = stack.enter_context(closing(Qdrant(corpus, folder / "qdrant")))
        self._tantivy = Tantivy(corpus, folder / "tantivy")
        libraries = (self._qdrant, Faiss(corpus))
        progress("tuning the peers")
        self.chroma_ef = tune_chroma(corpus, self.tuned_chroma, rows[APPROXIMATE], nearest[APPROXIMATE])
        self._settings = {
            (row, library): tune_library(library, rows[row], nearest[row])
            for row in TUNED_ROWS
            for library in libraries
        }
        for row in HYBRID_ROWS:
            # A hybrid search has no ground truth to tune against, so it uses the efforts tuned for vector search.
            efforts = {setting.effort for setting in self._settings[APPROXIMATE, self._qdrant]}
            self._settings[row, self._qdrant] = [Setting(effort, 1) for effort in efforts]

    def library_series(self) -> list[Series]:
        series = [
            Series(row, library.name, [library.prepare(query, setting) for query in self._rows[row]])
            for (row, library), settings in self._settings.items()
            for setting in settings
        ]
        tantivy = self._tantivy
        series += [Series(row, tantivy.name, list(map(tantivy.prepare, self._rows[row]))) for row in TEXT_ROWS]
        return series

    def chroma_series(self, default: Chroma, tuned: Chroma) -> list[Series]:
        def of(chroma: Chroma, row: str, step: int = 1) -> Series:
            return Series(row, chroma.name, list(map(chroma.prepare, self._rows[row])), chroma.server.cpu_seconds, step)

        empty = [default.prepare(query, "empty") for query in self._rows[EXACT]]
        return [
            of(default, EXACT),
            of(tuned, APPROXIMATE),
            *(of(default, row, CHROMA_FILTER_STEP) for row in (*EXACT_FILTERED, OWNER)),
            Series(EMPTY, default.name, empty, default.server.cpu_seconds),
        ]
