"""make bench-search: the CPU time of searches in a large collection, beside Qdrant's engine, faiss and tantivy."""

import argparse
import base64
import sys
import tempfile
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import workload
from metrics import LIMIT
from node import JSON, Node, serve, wait_until
from peers import Faiss, Qdrant, Setting, Tantivy
from report import progress
from timing import TARGET_RECALL, Row, Series, measure, neighbour_recall, print_comparison
from workload import Corpus, Query, Search, Vectors

EFFORTS = (8, 16, 24, 32, 48, 64, 80, 100, 128, 160, 200, 256, 320, 400, 512, 700, 1000, 1500)
LITTLE_MEMORY = "28MiB"  # half of what the vectors and their index need


def encode(vector: Vectors) -> str:
    return base64.b64encode(vector.tobytes()).decode()


def request_of(query: Query) -> JSON:
    request: JSON = {"limit": LIMIT}
    if query.text:
        request |= {"text": query.text, "syntax": "plain"}
    if query.vector is not None:
        request |= {"vector_base64": encode(query.vector), "approximate": not query.exact}
    if query.tag:
        request["filter"] = {query.tag: "y"}
    if query.owner:
        request["owners"] = [{"type": "agent", "id": query.owner}]
    return request


def snipdb_series(node: Node, queries: list[Query], collection: str = "all") -> Series:
    def prepare(request: JSON) -> Search:
        return lambda: [int(hit["id"]) for hit in node.search(collection, request)["hits"]]

    return Series("snipdb", [prepare(request_of(query)) for query in queries], node.cpu_seconds)


def fill(node: Node, corpus: Corpus) -> None:
    documents = [
        {
            "id": str(number),
            "owner": {"type": "agent", "id": corpus.owners[number]},
            "metadata": corpus.metadata(number),
            "snippets": [{"content": text, "vector_base64": encode(corpus.vectors[number])}],
        }
        for number, text in enumerate(corpus.texts)
    ]
    node.store("all", documents)
    node.call("PUT", "/v1/collections/empty", {"dimension": corpus.vectors.shape[1]})


def await_indexes(node: Node, corpus: Corpus) -> None:
    """A node builds or loads an index in the background, when a search first needs it."""
    for tag in ("", *corpus.masks):
        node.search("all", request_of(Query("tree", corpus.vectors[0], tag)))
    wait_until("the node is idle", node.is_idle)


def tune(peer: Qdrant | Faiss, queries: list[Query], nearest: list[set[int]]) -> list[Setting]:
    """For each oversampling, return the least effort that reaches the target, on the queries that will be timed."""
    settings = []
    for oversampling in peer.oversamplings:
        for effort in EFFORTS:
            setting = Setting(effort, oversampling)
            if neighbour_recall([peer.prepare(query, setting)() for query in queries], nearest) >= TARGET_RECALL:
                settings.append(setting)
                break
    return settings


def peer_series(peer: Qdrant | Faiss, queries: list[Query], setting: Setting) -> Series:
    return Series(peer.name, [peer.prepare(query, setting) for query in queries])


def compare(node: Node, corpus: Corpus, queries_by_row: dict[str, list[Query]], folder: Path) -> None:
    progress("building the peers' indexes")
    faiss = Faiss(corpus)
    tantivy = Tantivy(corpus, folder / "tantivy")
    with closing(Qdrant(corpus, folder / "qdrant")) as qdrant:
        progress("tuning the peers")
        rows = []
        tuned = {}
        for name, queries in queries_by_row.items():
            row = Row(name, snipdb_series(node, queries), [])
            if queries[0].vector is None:
                row.peers = [Series(tantivy.name, [tantivy.prepare(query) for query in queries])]
            elif not queries[0].text:
                row.nearest = [corpus.nearest(query) for query in queries]
                for peer in (qdrant, faiss):
                    tuned[name, peer] = tune(peer, queries, row.nearest)
                    row.peers += [peer_series(peer, queries, setting) for setting in tuned[name, peer]]
            else:
                # A hybrid search has no true hits to tune for, so it gets the effort of a vector search.
                row.peers = [peer_series(qdrant, queries, Setting(effort, 1)) for effort, _ in tuned["vector", qdrant]]
            if not row.peers:
                sys.exit(f"{name}: no peer reaches a recall of {TARGET_RECALL}")
            rows.append(row)
        progress("measuring")
        empty = snipdb_series(node, queries_by_row["vector"], "empty")
        measure([empty, *(series for row in rows for series in (row.snipdb, *row.peers))])
    print_comparison(rows)
    print(f"A search of an empty collection costs the node {empty.microseconds():.0f} µs.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="path of snipdb")
    parser.add_argument("data", type=Path, help="folder with WordNet and XQuAD")
    args = parser.parse_args()
    corpus, queries = workload.load(args.program, args.data)
    with tempfile.TemporaryDirectory(prefix="snipdb-bench-") as folder:
        data_dir = Path(folder, "snipdb")
        progress("filling snipdb")
        with serve(args.program, data_dir=data_dir) as node:
            fill(node, corpus)
            await_indexes(node, corpus)
            storing = node.cpu_seconds()
        # After a restart, searches read RocksDB's files instead of its write buffers.
        with serve(args.program, data_dir=data_dir) as node:
            await_indexes(node, corpus)
            restart = node.cpu_seconds()
            compare(node, corpus, queries, Path(folder))
            memory = node.memory_mib()
        disk = sum(path.stat().st_blocks * 512 for path in data_dir.rglob("*")) / 2**20
        print(f"Storing and indexing take {storing:.0f} s of CPU time, and a restart {restart:.1f} s.")
        print(f"After the searches, the node has {memory:.0f} MiB of anonymous memory, and {disk:.0f} MiB on disk.")
        with serve(args.program, f"--vector-memory={LITTLE_MEMORY}", data_dir=data_dir) as node:
            await_indexes(node, corpus)
            approximate = snipdb_series(node, queries["vector"])
            exact = snipdb_series(node, [replace(query, exact=True) for query in queries["vector"]])
            measure([approximate, exact])
        print(
            f"With `--vector-memory {LITTLE_MEMORY}`, half of what it needs, an approximate search takes",
            f"{approximate.microseconds():,.0f} µs, and an exact one {exact.microseconds():,.0f}.",
        )


if __name__ == "__main__":
    main()
