"""The corpus of make bench-search as a collection of a snipdb node."""

from corpus import Corpus, Query, Search, encode
from metrics import LIMIT
from node import Node
from server import JSON, wait_until


class Collection:
    name = "snipdb"

    def __init__(self, node: Node, corpus: Corpus) -> None:
        self.node = node
        self.corpus = corpus

    def fill(self) -> None:
        corpus = self.corpus
        documents = (
            {
                "id": str(number),
                "owner": {"type": "agent", "id": corpus.owners[number]},
                "metadata": corpus.metadata(number),
                "snippets": [{"content": text, "vector_base64": encode(corpus.vectors[number])}],
            }
            for number, text in enumerate(corpus.texts)
        )
        self.node.store("all", documents)
        self.node.store("empty", [])

    def await_indexes(self) -> None:
        """Run searches that make the node build or load its indexes in the background, and wait until it is done."""
        for tag in ("", *self.corpus.masks):
            self.prepare(Query("tree", self.corpus.vectors[0], tag, approximate=True))()
        wait_until("the node is idle", self.node.is_idle)

    def prepare(self, query: Query, collection: str = "all") -> Search:
        request: JSON = {"limit": LIMIT}
        if query.text:
            request |= {"text": query.text, "syntax": "plain"}
        if query.vector is None and not query.embed:
            request["mode"] = "text"  # The node has a model, so a text makes a hybrid search by default.
        if query.vector is not None:
            request["vector_base64"] = encode(query.vector)
        if query.approximate:
            request["approximate"] = True
        if query.tag:
            request["filter"] = {query.tag: "y"}
        if query.owner:
            request["owners"] = [{"type": "agent", "id": query.owner}]

        def search() -> list[int]:
            answer = self.node.search(collection, request)
            return self.corpus.numbers(self.name, ((hit["id"], hit["content"]) for hit in answer["hits"]))

        return search
