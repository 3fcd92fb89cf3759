"""CozoDB's side of `make bench-cozo`: threads store documents in a new database, and the result is printed as JSON.

CozoDB is a library, and releases Python's global lock while it runs a script. ../cozo_test.go runs this program.
"""

import argparse
import array
import base64
import gc
import json
import random
import sys
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from importlib.metadata import version
from typing import Any

from cozo_embedded import CozoDbPy

RELATION = """:create snippets {
    owner: String, doc: String, n: Int => content: String, metadata: Json, embedding: <F32; 384>}"""
TEXT_INDEX = """::fts create snippets:by_words {
    extractor: content, tokenizer: Simple, filters: [Lowercase, Stopwords('en'), Stemmer('english')]}"""
# m and ef_construction are pgvector's defaults.
HNSW_INDEX = """::hnsw create snippets:by_vector {
    fields: [embedding], dim: 384, distance: IP, m: 16, ef_construction: 64}"""
PUT = """?[owner, doc, n, content, metadata, embedding] <- $rows
    :put snippets {owner, doc, n => content, metadata, embedding}"""
COUNT = "?[count(n)] := *snippets{owner, doc, n}"

# RocksDB's errors for a conflict between transactions. Any other error ends the run.
CONFLICTS = ("Resource busy", "Timeout waiting to lock key")

# Retries use exponential backoff with full jitter. All three are in seconds.
FIRST_BACKOFF = 0.1
MAX_BACKOFF = 5.0
GIVE_UP_AFTER = 30.0

Rows = list[list[Any]]


def read_documents(lines: Iterable[str]) -> list[Rows]:
    """Turns documents in the format of snipdb's import into the rows of PUT."""
    documents = []
    for line in lines:
        doc = json.loads(line)
        rows = []
        for n, snippet in enumerate(doc["snippets"]):
            vector = array.array("f", base64.b64decode(snippet["vector_base64"])).tolist()
            rows.append([doc["owner"]["id"], doc["id"], n, snippet["content"], doc["metadata"], vector])
        documents.append(rows)
    return documents


@dataclass
class Worker:
    db: CozoDbPy
    retry: bool
    writer: ThreadPoolExecutor | None  # the single writer, if there is one
    jitter: random.Random
    refused: int = 0
    not_stored: int = 0
    latencies_ns: list[int] = field(default_factory=list)

    def run(self, documents: list[Rows], deadline: float) -> None:
        for rows in documents:
            if time.monotonic() >= deadline:
                return
            began = time.monotonic_ns()
            stored = self.writer.submit(self.store, rows).result() if self.writer else self.store(rows)
            if stored:
                self.latencies_ns.append(time.monotonic_ns() - began)
            else:
                self.not_stored += 1

    def store(self, rows: Rows) -> bool:
        deadline = time.monotonic() + GIVE_UP_AFTER
        backoff = FIRST_BACKOFF
        while not self.put(rows):
            self.refused += 1
            if not self.retry or time.monotonic() >= deadline:
                return False
            time.sleep(self.jitter.uniform(0, backoff))
            backoff = min(2 * backoff, MAX_BACKOFF)
        return True

    def put(self, rows: Rows) -> bool:
        try:
            self.db.run_script(PUT, {"rows": rows}, immutable=False)
        except Exception as error:  # CozoDB has no exception class of its own
            if any(conflict in str(error) for conflict in CONFLICTS):
                return False
            raise
        return True


def main() -> None:
    parser = argparse.ArgumentParser(description="Stores the documents from standard input in CozoDB.")
    parser.add_argument("--folder", required=True)
    parser.add_argument("--workers", type=int, required=True)
    parser.add_argument("--seconds", type=float, required=True, help="no document is begun after this time")
    parser.add_argument("--hnsw", action="store_true")
    parser.add_argument("--retry", action="store_true")
    parser.add_argument("--single-writer", action="store_true")
    args = parser.parse_args()

    gc.disable()  # a garbage collection would stop all workers while it walks the documents
    documents = read_documents(sys.stdin)
    db = CozoDbPy("rocksdb", args.folder, "{}")
    db.run_script(RELATION, {}, immutable=False)
    db.run_script(TEXT_INDEX, {}, immutable=False)
    if args.hnsw:
        db.run_script(HNSW_INDEX, {}, immutable=False)

    writer = ThreadPoolExecutor(1) if args.single_writer else None
    workers = [Worker(db, args.retry, writer, random.Random(n)) for n in range(args.workers)]
    deadline = time.monotonic() + args.seconds
    began = time.monotonic_ns()
    with ThreadPoolExecutor(len(workers)) as pool:
        running = [pool.submit(w.run, documents[n :: len(workers)], deadline) for n, w in enumerate(workers)]
        for future in running:
            future.result()
    result = {
        "elapsed_ns": time.monotonic_ns() - began,
        "refused": sum(w.refused for w in workers),
        "not_stored": sum(w.not_stored for w in workers),
        "latencies_ns": [latency for w in workers for latency in w.latencies_ns],
        "snippets": db.run_script(COUNT, {}, immutable=True)["rows"][0][0],
        "version": "CozoDB " + version("cozo-embedded"),
    }
    db.close()
    json.dump(result, sys.stdout)


if __name__ == "__main__":
    main()
