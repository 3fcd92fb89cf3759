"""The documents and the queries, which are the same in every run."""

import random
from typing import NamedTuple

import numpy as np

from corpus import Corpus, Query, Vectors

DIMENSION = 384
TOPICS = 1000
TAG = "p7"  # the tag of a tenth of the documents


class Document(NamedTuple):
    id: str
    owner: str
    tag: str
    numbers: range  # of its snippets in the corpus

    def metadata(self) -> dict[str, str]:
        """Return the metadata, in which `first` and a snippet's index add up to the snippet's number."""
        return {"source": self.id, "tag": self.tag, "first": str(self.numbers[0])}


class Snippets(Corpus):
    """A corpus that grows by a text and a vector for each snippet that is written."""

    def __init__(self, definitions: list[str], owner_count: int, *, has_tenants: bool = True) -> None:
        super().__init__([], np.empty((0, DIMENSION), np.float32))
        self.owner_names = [f"a{number}" for number in range(owner_count)]
        self.has_tenants = has_tenants
        self.stored: dict[str, Document] = {}
        self._definitions = [text for number, text in enumerate(definitions) if number % 20]
        self._questions = [text for text in definitions[::20] if 6 <= len(text.split()) <= 20]
        self._choose = random.Random(1).choice
        self._chance = np.random.default_rng(1)
        # As in a model's vectors, the variance falls from one direction to the next, and the directions are no axes.
        spectrum = (np.arange(DIMENSION) + 12.0) ** -0.75
        rotation = np.linalg.qr(self._chance.standard_normal((DIMENSION, DIMENSION)))[0]
        self._shape = ((spectrum / np.linalg.norm(spectrum))[:, None] * rotation).astype(np.float32)
        self._topics = self._noise(TOPICS)

    def _noise(self, count: int) -> Vectors:
        noise: Vectors = self._chance.standard_normal((count, DIMENSION), np.float32) @ self._shape
        return noise

    def _related_vectors(self, count: int) -> Vectors:
        """Return vectors that are near a topic, and nearer still to each other."""
        topic = self._topics[self._chance.integers(TOPICS)]
        vectors: Vectors = 0.55 * topic + 0.5 * self._noise(1) + 0.67 * self._noise(count)
        vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
        return vectors

    def _text(self, length: int) -> str:
        text = ""
        while len(text) < length:
            text += self._choose(self._definitions) + ". "
        return text[:length].rpartition(" ")[0]

    def documents(self, count: int, snippets: int, length: int, *, replace: bool = False) -> list[Document]:
        """Return documents of the owners in turn. They are new, or replace the latest ones."""
        first = len(self.stored) - count if replace else len(self.stored)
        documents = []
        for serial in range(first, first + count):
            rank, owner = divmod(serial, len(self.owner_names))
            numbers = range(len(self.texts), len(self.texts) + snippets)
            self.texts += [self._text(length) for _ in numbers]
            documents.append(Document(f"doc-{serial}", self.owner_names[owner], f"p{(rank + owner) % 10}", numbers))
        self.stored.update((document.id, document) for document in documents)
        self.vectors = np.concatenate([self.vectors, *(self._related_vectors(snippets) for _ in documents)])
        self.owners = np.append(self.owners, np.repeat([document.owner for document in documents], snippets))
        has_tag = np.repeat([document.tag == TAG for document in documents], snippets)
        self.masks[TAG] = np.append(self.masks.get(TAG, np.empty(0, np.bool_)), has_tag)
        return documents

    def queries(self, count: int, mode: str, *, of_owners: bool = False, tag: str = "") -> list[Query]:
        """Return searches in the mode "vector", "text" or "hybrid", of all snippets or of the owners in turn."""
        return [
            Query(
                text="" if mode == "vector" else self._choose(self._questions),
                vector=None if mode == "text" else self._related_vectors(1)[0],
                tag=tag,
                owner=self.owner_names[number % len(self.owner_names)] if of_owners else "",
            )
            for number in range(count)
        ]

    def query_for(self, document: Document) -> Query:
        """Return a hybrid search that must find the document's first snippet.

        Without tenants, Weaviate searches all snippets. So must snipdb, or it would load only one owner's vectors.
        """
        number = document.numbers[0]
        return Query(self.texts[number][:100], self.vectors[number], owner=document.owner if self.has_tenants else "")
