"""The texts, vectors and queries of make bench-search."""

import base64
import random
import re
from dataclasses import replace
from itertools import chain, islice
from pathlib import Path

import numpy as np

import readers
from cache import kept
from corpus import PERCENTS, Corpus, Query, Vectors
from node import MINILM, serve

SIZE = 100_000  # documents. In a smaller collection, snipdb's searches are always exact.
HELD_OUT = 2000  # WordNet definitions that are left out of the corpus, to serve as queries
QUERIES = 140  # queries per table row. XQuAD has enough questions for eight rows.
EMBED_BATCH = 100  # texts

# The names of the rows
EXACT = "vector"
APPROXIMATE = "vector, approximate"
EXACT_FILTERED = [f"vector, filter matches {percent} %" for percent in PERCENTS]
APPROXIMATE_FILTERED = [f"{APPROXIMATE}, filter matches {percent} %" for percent in PERCENTS]
OWNER = "vector, owner of 100"
QUESTIONS = "text, questions"
KEYWORDS = "text, 3 words"
HYBRID = "hybrid"
HYBRID_APPROXIMATE = "hybrid, approximate"
HYBRID_OWNER = "hybrid, owner of 100"
HYBRID_LARGE_OWNER = "hybrid, owner of 1,000"
EMBEDDED = "embedded"
EMBEDDED_OWNER = "embedded, owner of 100"
EMPTY = "an empty collection"  # This row repeats the queries of EXACT.

Rows = dict[str, list[Query]]


def embed(program: str, texts: list[str], model: str = MINILM, dimension: int | None = None) -> Vectors:
    """Embed the texts with the model of a snipdb node, and return the vectors' first dimensions at unit length."""

    def make(folder: Path) -> None:
        with serve(program, f"--model={model}") as node, (folder / "float32").open("wb") as file:
            for first in range(0, len(texts), EMBED_BATCH):
                request = {"model": model, "input": texts[first : first + EMBED_BATCH], "encoding_format": "base64"}
                answer = node.call("POST", "/v1/embeddings", request)
                file.writelines(base64.b64decode(item["embedding"]) for item in answer["data"])

    vectors = np.fromfile(kept("vectors", [model, texts], make) / "float32", np.float32).reshape(len(texts), -1)
    vectors = np.ascontiguousarray(vectors[:, :dimension])
    vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
    return vectors


def distinct_words(text: str) -> list[str]:
    return list(dict.fromkeys(re.findall(r"[a-z0-9]+", text.lower())))


def keywords(text: str) -> str:
    return " ".join(sorted(distinct_words(text), key=len, reverse=True)[:3])


def make_rows(questions: list[Query], held_out: Vectors) -> Rows:
    """Return the queries of each row. All are distinct, because a repeated query would find its hits cached.

    The vector rows reuse the vectors of the questions in the first five rows. They still get different hits, because
    those five rows search by keywords or within one owner. No owner with 100 documents is searched twice.
    """
    unused = iter(questions)
    vectors = chain.from_iterable(zip((question.vector for question in questions), held_out, strict=False))
    small_owners = (f"100-{number}" for number in range(SIZE // 2 // 100))
    large_owners = [f"1000-{number % (SIZE // 2 // 1000)}" for number in range(QUERIES)]
    rows = {
        QUESTIONS: [Query(question.text) for question in islice(unused, QUERIES)],
        KEYWORDS: [Query(keywords(question.text)) for question in islice(unused, QUERIES)],
        HYBRID_OWNER: [replace(next(unused), owner=owner) for owner in islice(small_owners, QUERIES)],
        HYBRID_LARGE_OWNER: [replace(next(unused), owner=owner) for owner in large_owners],
        EMBEDDED_OWNER: [Query(next(unused).text, owner=owner, embed=True) for owner in islice(small_owners, QUERIES)],
        EMBEDDED: [Query(question.text, embed=True) for question in islice(unused, QUERIES)],
        HYBRID: list(islice(unused, QUERIES)),
        HYBRID_APPROXIMATE: [replace(question, approximate=True) for question in islice(unused, QUERIES)],
        OWNER: [Query(vector=next(vectors), owner=owner) for owner in islice(small_owners, QUERIES)],
    }
    tags = ["", *(f"p{percent}" for percent in PERCENTS)]
    for approximate, names in ((False, [EXACT, *EXACT_FILTERED]), (True, [APPROXIMATE, *APPROXIMATE_FILTERED])):
        for name, tag in zip(names, tags, strict=True):
            rows[name] = [Query(vector=vector, tag=tag, approximate=approximate) for vector in islice(vectors, QUERIES)]
    return rows


def load(program: str, folder: Path) -> tuple[Corpus, Rows]:
    texts = sorted(readers.wordnet(folder), key=len)[: SIZE + HELD_OUT]  # The shortest are the quickest to embed.
    asked = sorted({query.text for query in readers.xquad(folder).queries})
    random.Random(1).shuffle(texts)
    random.Random(1).shuffle(asked)
    vectors = embed(program, texts)
    questions = [Query(text, vector) for text, vector in zip(asked, embed(program, asked), strict=True)]
    return Corpus(texts[:SIZE], vectors[:SIZE]), make_rows(questions, vectors[SIZE:])
