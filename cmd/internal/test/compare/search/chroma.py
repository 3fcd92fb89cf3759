"""Chroma's server with the corpus of make bench-search. It ranks only by vector."""

import http.client
import socket
import subprocess
import sys
import sysconfig
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import numpy as np

from corpus import Corpus, Query, Search, encode
from metrics import LIMIT
from server import CALL_TIMEOUT, JSON, Server, is_listening, wait_until

COLLECTIONS = "/api/v2/tenants/default_tenant/databases/default_database/collections"
ADD_BATCH = 5000  # documents per request, which is close to Chroma's limit


class Chroma:
    name = "Chroma"

    def __init__(self, server: Server, corpus: Corpus) -> None:
        self.server = server
        self._corpus = corpus
        self.paths = {}
        for name in ("all", "empty"):
            request = {"name": name, "get_or_create": True, "configuration": {"hnsw": {"space": "cosine"}}}
            self.paths[name] = f"{COLLECTIONS}/{server.call('POST', COLLECTIONS, request)['id']}"

    def set_ef(self, ef: int) -> None:
        """Set the collection's ef_search, which takes effect when the server next loads the index."""
        self.server.call("PUT", self.paths["all"], {"new_configuration": {"hnsw": {"ef_search": ef}}})

    def prepare(self, query: Query, collection: str = "all") -> Search:
        request: JSON = {
            # Chroma's own client also sends the vector as JSON numbers. Rounding them saves the server some parsing.
            "query_embeddings": [np.asarray(query.vector, np.float64).round(8).tolist()],
            "n_results": LIMIT,
            "include": ["documents", "metadatas", "distances"],
        }
        if query.tag or query.owner:
            request["where"] = {query.tag: "y"} if query.tag else {"owner": query.owner}

        def search() -> list[int]:
            answer = self.server.call("POST", self.paths[collection] + "/query", request)
            return self._corpus.numbers(self.name, zip(answer["ids"][0], answer["documents"][0], strict=True))

        return search


@contextmanager
def serve_chroma(corpus: Corpus, folder: Path) -> Iterator[Chroma]:
    """Run a server with its data in the folder, on a free loopback port and without telemetry."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        host, port = probe.getsockname()
    command = [f"{sysconfig.get_path('scripts')}/chroma", "run", "--path=data", f"--host={host}", f"--port={port}"]
    # Don't inherit the user's environment, which could hold the settings of another server or of a trace collector.
    environment = {"ANONYMIZED_TELEMETRY": "False", "RUST_LOG": "error"}
    log = folder / "log"
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=folder, stdout=output, stderr=output, env=environment)  # noqa: S603

    def listens() -> bool:
        if process.poll() is not None:
            sys.exit(f"Chroma did not start:\n{log.read_text()}")
        return is_listening(host, port)

    try:
        wait_until("Chroma listens", listens)
        with closing(http.client.HTTPConnection(host, port, timeout=CALL_TIMEOUT)) as connection:
            yield Chroma(Server(process.pid, connection), corpus)
    finally:
        process.terminate()
        process.wait(CALL_TIMEOUT)


def build_chroma(corpus: Corpus, folder: Path) -> None:
    size = len(corpus.texts)
    with serve_chroma(corpus, folder) as chroma:
        for first in range(0, size, ADD_BATCH):
            numbers = range(first, min(first + ADD_BATCH, size))
            batch = {
                "ids": [str(number) for number in numbers],
                "embeddings": [encode(corpus.vectors[number]) for number in numbers],
                "documents": [corpus.texts[number] for number in numbers],
                "metadatas": [{"owner": corpus.owners[number], **corpus.metadata(number)} for number in numbers],
            }
            chroma.server.call("POST", chroma.paths["all"] + "/add", batch)
        wait_until("Chroma is idle", chroma.server.is_idle)
        if (count := chroma.server.call("GET", chroma.paths["all"] + "/count")) != size:
            sys.exit(f"Chroma has {count} of {size} documents")
