"""snipdb with its default settings, called over HTTP."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from queue import SimpleQueue

from beside_weaviate.snippets import Document, Snippets
from beside_weaviate.system import CLIENTS, System
from corpus import Query, encode
from metrics import LIMIT
from node import Node, serve
from server import JSON

COLLECTION = "memory"
PATH = f"/v1/collections/{COLLECTION}"


class Snipdb(System):
    def __init__(self, program: str, parent: Path, nodes: int, snippets: Snippets) -> None:
        super().__init__("snipdb", parent, nodes, snippets)
        self._program = program

    def _start_node(self, port: int) -> Node:
        flags = [f"--node-id=n{port}", f"--http-addr=127.0.0.1:{port}", f"--raft-addr=127.0.0.1:{port + 1}"]
        if len(self.ports) > 1:
            flags += [f"--bootstrap-expect={len(self.ports)}"]
            flags += [f"--join=http://127.0.0.1:{other}" for other in self.ports]
        return self._running.enter_context(serve(self._program, *flags, data_dir=self.folder / str(port)))

    def start(self) -> None:
        with ThreadPoolExecutor(len(self.ports)) as pool:  # No node is ready before the others have started.
            nodes = {
                f"n{port}": node for port, node in zip(self.ports, pool.map(self._start_node, self.ports), strict=True)
            }
        self.servers = list(nodes.values())
        self._leader = nodes[self.servers[0].call("GET", "/v1/cluster/status")["leader"]]
        self._unused: SimpleQueue[Node] = SimpleQueue()
        for _ in range(CLIENTS):
            self._unused.put(self._running.enter_context(self._leader.another_connection()))

    @contextmanager
    def _connection(self) -> Iterator[Node]:
        node = self._unused.get()
        try:
            yield node
        finally:
            self._unused.put(node)

    def create(self) -> None:
        self._leader.call("PUT", PATH, {})

    def _body(self, document: Document) -> JSON:
        texts, vectors = self.snippets.texts, self.snippets.vectors
        return {
            "owner": {"type": "agent", "id": document.owner},
            "metadata": document.metadata(),
            "snippets": [{"content": texts[n], "vector_base64": encode(vectors[n])} for n in document.numbers],
        }

    def load(self, documents: list[Document]) -> None:
        self._leader.store(COLLECTION, [{"id": document.id, **self._body(document)} for document in documents])

    def put(self, document: Document) -> None:
        with self._connection() as node:
            node.call("PUT", f"{PATH}/docs/{document.id}", self._body(document))

    def search(self, query: Query) -> list[int]:
        request: JSON = {"limit": LIMIT}
        if query.text:
            request |= {"text": query.text, "syntax": "plain"}
        if query.vector is not None:
            request["vector_base64"] = encode(query.vector)
        if query.owner:
            request["owners"] = [{"type": "agent", "id": query.owner}]
        if query.tag:
            request["filter"] = {"tag": query.tag}
        with self._connection() as node:
            hits = node.search(COLLECTION, request)["hits"]
        pairs = [(str(int(hit["metadata"]["first"]) + hit["index"]), hit["content"]) for hit in hits]
        return self.snippets.numbers(self.name, pairs)

    def count(self) -> int:
        return min(int(server.call("GET", PATH)["snippets"]) for server in self.servers)

    def catch_up(self) -> None:
        self._leader.call("POST", "/v1/cluster/snapshot")
