"""The texts, vectors and queries of make bench-search."""

import base64
import hashlib
import json
import os
import random
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import chain, islice
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

import readers
from metrics import LIMIT
from node import MINILM, serve
from report import progress

SIZE = 100_000  # Below this, snipdb's searches are always exact.
HELD_OUT = 600  # definitions that serve as queries
QUERIES = 230  # of a row. XQuAD has enough questions for five rows.
PERCENTS = (1, 10, 50)  # of the documents that a filter matches
EMBED_BATCH = 100  # texts

Vectors = NDArray[np.float32]


@dataclass(frozen=True)
class Query:
    text: str = ""
    vector: Vectors | None = None
    tag: str = ""  # Only documents with this tag match.
    owner: str = ""
    exact: bool = False  # This applies only to snipdb.


Search = Callable[[], Sequence[int]]  # runs a prepared query, and returns the numbers of its hits


class Corpus:
    """Numbered documents, with tags and owners that don't depend on their texts."""

    def __init__(self, texts: list[str], vectors: Vectors) -> None:
        self.texts = texts
        self.vectors = vectors
        size = len(texts)
        chance = np.random.default_rng(1)
        self.masks = {f"p{percent}": chance.permutation(size) < size * percent // 100 for percent in PERCENTS}
        # Half of the documents have owners of 100, and half owners of 1,000.
        self.owners = [f"{each}-{number // each}" for each in (100, 1000) for number in range(size // 2)]

    def metadata(self, number: int) -> dict[str, str]:
        return {tag: "y" for tag, mask in self.masks.items() if mask[number]}

    def nearest(self, query: Query) -> set[int]:
        """Return the true hits of a vector search, by brute force. All that tie with the last one are included."""
        cosines = self.vectors @ np.asarray(query.vector)
        if query.tag:
            cosines[~self.masks[query.tag]] = -np.inf
        last = np.partition(cosines, -LIMIT)[-LIMIT]
        return set(np.flatnonzero(cosines >= last - 1e-6).tolist())


def embed(program: str, texts: list[str]) -> Vectors:
    """Return unit vectors by snipdb's model. They take minutes, so they are kept in the user's cache folder."""
    digest = hashlib.sha256(json.dumps([MINILM, texts]).encode()).hexdigest()[:16]
    path = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "snipdb", f"vectors-{digest}.f32")
    if not path.exists():
        progress(f"embedding {len(texts):,} texts into {path}")
        path.parent.mkdir(parents=True, exist_ok=True)
        partial = path.with_suffix(".partial")
        with serve(program, f"--model={MINILM}") as node, partial.open("wb") as file:
            for first in range(0, len(texts), EMBED_BATCH):
                request = {"model": "local", "input": texts[first : first + EMBED_BATCH], "encoding_format": "base64"}
                answer = node.call("POST", "/v1/embeddings", request)
                file.writelines(base64.b64decode(item["embedding"]) for item in answer["data"])
        partial.rename(path)
    vectors = np.fromfile(path, np.float32).reshape(len(texts), -1)
    vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
    return vectors


def distinct_words(text: str) -> list[str]:
    return list(dict.fromkeys(re.findall(r"[a-z0-9]+", text.lower())))


def keywords(text: str) -> str:
    return " ".join(sorted(distinct_words(text), key=len, reverse=True)[:3])


def make_rows(questions: list[Query], held_out: Vectors) -> dict[str, list[Query]]:
    """Return the queries of each row. All are distinct, because a repeated query would find its hits cached.

    Half of the row "hybrid" reuses the vectors of the row whose filter matches 50 %.
    """
    unused = iter(questions)
    vectors = chain.from_iterable(zip((question.vector for question in questions), held_out, strict=False))
    rows = {
        "vector, exact (the default)": [Query(vector=vector, exact=True) for vector in islice(vectors, QUERIES)],
        "vector": [Query(vector=vector) for vector in islice(vectors, QUERIES)],
    }
    for percent in PERCENTS:
        rows[f"vector, filter matches {percent} %"] = [
            Query(vector=vector, tag=f"p{percent}") for vector in islice(vectors, QUERIES)
        ]
    rows["text, questions"] = [Query(question.text) for question in islice(unused, QUERIES)]
    rows["text, 3 words"] = [Query(keywords(question.text)) for question in islice(unused, QUERIES)]
    rows["hybrid"] = list(islice(unused, QUERIES))
    for each in (100, 1000):
        owners = SIZE // 2 // each
        rows[f"hybrid, owner of {each:,}"] = [
            replace(next(unused), owner=f"{each}-{number % owners}") for number in range(QUERIES)
        ]
    return rows


def load(program: str, folder: Path) -> tuple[Corpus, dict[str, list[Query]]]:
    texts = sorted(readers.wordnet(folder), key=len)[: SIZE + HELD_OUT]  # The shortest are the quickest to embed.
    asked = sorted({query.text for query in readers.xquad(folder).queries})
    random.Random(1).shuffle(texts)
    random.Random(1).shuffle(asked)
    vectors = embed(program, texts)
    questions = [Query(text, vector) for text, vector in zip(asked, embed(program, asked), strict=True)]
    return Corpus(texts[:SIZE], vectors[:SIZE]), make_rows(questions, vectors[SIZE:])
