"""The documents of make bench-search, and what a search of them must return."""

import base64
import hashlib
import json
import sys
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import batched

import numpy as np
from numpy.typing import NDArray

from metrics import LIMIT

PERCENTS = (1, 10, 50)  # the percentage of the documents that each filter matches

Vectors = NDArray[np.float32]


@dataclass(frozen=True)
class Query:
    text: str = ""
    vector: Vectors | None = None
    tag: str = ""  # Only documents with this tag match.
    owner: str = ""
    approximate: bool = False  # This applies only to snipdb.
    embed: bool = False  # The server computes the vector from the text.


Search = Callable[[], Sequence[int]]  # runs a prepared query, and returns the document numbers of its hits


def encode(vector: Vectors) -> str:
    return base64.b64encode(vector.tobytes()).decode()


class Corpus:
    """Numbered documents, with tags and owners that don't depend on their texts."""

    def __init__(self, texts: list[str], vectors: Vectors) -> None:
        self.texts = texts
        self.vectors = vectors
        size = len(texts)
        chance = np.random.default_rng(1)
        self.masks = {f"p{percent}": chance.permutation(size) < size * percent // 100 for percent in PERCENTS}
        # Half of the documents belong to owners with 100 documents each, and half to owners with 1,000 each.
        self.owners = np.array([f"{each}-{number // each}" for each in (100, 1000) for number in range(size // 2)])

    def metadata(self, number: int) -> dict[str, str]:
        return {tag: "y" for tag, mask in self.masks.items() if mask[number]}

    def digest(self) -> str:
        digest = hashlib.sha256(json.dumps(self.texts).encode())
        for array in (self.vectors, self.owners, *self.masks.values()):
            digest.update(array.tobytes())
        return digest.hexdigest()

    def _matches(self, query: Query) -> NDArray[np.bool_]:
        matches = self.masks[query.tag].copy() if query.tag else np.ones(len(self.texts), np.bool_)
        if query.owner:
            matches &= self.owners == query.owner
        return matches

    def nearest(self, query: Query) -> set[int]:
        """Return the exact nearest neighbours, by brute force, including all documents that tie for the last place."""
        return self.all_nearest([query])[0]

    def all_nearest(self, queries: Sequence[Query]) -> list[set[int]]:
        found = []
        for batch in batched(queries, 64, strict=False):  # The vectors are read once for each batch.
            products = np.array([query.vector for query in batch]) @ self.vectors.T
            for query, row in zip(batch, products, strict=True):
                cosines = np.where(self._matches(query), row, -np.inf)
                last = np.partition(cosines, -LIMIT)[-LIMIT]
                found.append(set(np.flatnonzero(cosines >= last - 1e-6).tolist()))
        return found

    def check(self, system: str, query: Query, hits: Sequence[int]) -> None:
        """Exit unless the hits are distinct and match the filter.

        A search that uses a vector must also have ten hits.
        """
        too_few = len(hits) < LIMIT and (query.embed or query.vector is not None)
        if too_few or len(set(hits)) < len(hits) or not self._matches(query)[list(hits)].all():
            sys.exit(f"{system} returns {hits} for text {query.text!r}, tag {query.tag!r} and owner {query.owner!r}")

    def numbers(self, system: str, hits: Iterable[tuple[str, str]]) -> list[int]:
        """Convert a server's hits, which are (id, text) pairs, to document numbers. Exit if a text is wrong."""
        numbers = []
        for id, text in hits:
            if text != self.texts[int(id)]:
                sys.exit(f"{system} returns {text!r} for document {id}")
            numbers.append(int(id))
        return numbers
