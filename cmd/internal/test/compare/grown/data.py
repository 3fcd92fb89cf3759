"""The documents and the queries."""

import base64
import bisect
import hashlib
import itertools
import json
import random
import re
import struct
from collections.abc import Iterable, Sequence

from texts import zipf

# A multiple of 3, so that a vector's base64 has no padding, and several can be concatenated into a longer vector.
DIMENSION = 384
TOPICS = 500
SNIPPETS_PER_DOCUMENT = 4.5  # on average; a document has 1 to 8 snippets
SNIPPETS_PER_OWNER = 100
IMPORT_BATCH = 400  # documents per import request, or about 4 MB with vectors of length DIMENSION


def _owner(rank: int) -> dict[str, str]:
    return {"type": "user", "id": f"u{rank}"}


def _bits(form: str, values: Iterable[float]) -> int:
    return int.from_bytes(struct.pack(f"<{DIMENSION}{form}", *values), "little")


class Data:
    """Generates documents and queries.

    Document number n always has the same id, owner and number of snippets, but gets new texts and vectors each time. An
    owner is identified by its rank by size, where 0 is the largest. A vector has `vector_parts` * DIMENSION elements.
    """

    def __init__(self, snippets: int, pieces: Sequence[str], vector_parts: int = 1) -> None:
        rng = random.Random(1)
        self.random = rng
        self.snippets = snippets
        self.documents = round(snippets / SNIPPETS_PER_DOCUMENT)
        self.batch_size = IMPORT_BATCH // vector_parts
        self.raw_bytes = 0  # the total size of the ids, owners, metadata, texts and vectors generated so far
        self._owners = max(snippets // SNIPPETS_PER_OWNER, 10)
        self._owner_weights = zipf(self._owners)
        self._unused = itertools.count(self.documents)
        self._pieces = pieces
        self._vector_parts = vector_parts
        self._centres = [_bits("f", (rng.gauss(0, 0.05) for _ in range(DIMENSION))) for _ in range(TOPICS)]
        self._signs = [_bits("I", ((rng.random() < 0.05) << 31 for _ in range(DIMENSION))) for _ in range(TOPICS)]
        self._mantissas = _bits("I", [0x7FFFFF] * DIMENSION)

    def vector(self, topic: int, parts: int | None = None) -> str:
        """Return a vector near the topic's centre, in base64."""
        return "".join(self._vector_part(topic + i) for i in range(parts or self._vector_parts))

    def prose(self, length: int) -> str:
        """Return a text of about that many characters."""
        return " ".join(self.random.choices(self._pieces, k=length // 100))

    def _vector_part(self, topic: int) -> str:
        # Take the topic's centre, randomize the mantissas of its floats, and flip a tenth of their signs. Treating the
        # whole vector as one large integer makes this fast enough for millions of vectors without numpy.
        signs = self.random.choice(self._signs) ^ self.random.choice(self._signs)
        mantissas = self.random.getrandbits(32 * DIMENSION) & self._mantissas
        vector = self._centres[topic % TOPICS] ^ signs ^ mantissas
        return base64.b64encode(vector.to_bytes(4 * DIMENSION, "little")).decode()

    def _id_and_owner(self, n: int) -> tuple[str, int]:
        id = hashlib.md5(b"%d" % n, usedforsecurity=False).hexdigest()
        share = int(id[-8:], 16) / 2**32
        return id, bisect.bisect(self._owner_weights, share * self._owner_weights[-1])

    def document(self, n: int, length: int | None = None) -> str:
        id, rank = self._id_and_owner(n)
        metadata = {
            "kind": self.random.choice(["chat", "fact", "file"]),
            "session": f"s{rank}-{n // 5000}",
            "importance": self.random.randrange(10),
        }
        texts = [" ".join(self.random.choices(self._pieces, k=3)) for _ in range(length or n % 8 + 1)]
        texts[0] += f" Ticket T{n}."  # so that the vocabulary grows
        self.raw_bytes += len(f"{id}user/u{rank}{metadata}")
        self.raw_bytes += sum(len(text) + 4 * DIMENSION * self._vector_parts for text in texts)
        topic = 7 * rank + self.random.randrange(20)
        # json.dumps would spend most of its time looking for characters to escape in the vectors.
        snippets = ",".join(
            f'{{"content":{json.dumps(text)},"vector_base64":"{self.vector(topic)}"}}' for text in texts
        )
        head = json.dumps({"id": id, "owner": _owner(rank), "metadata": metadata}).removesuffix("}")
        return f'{head},"snippets":[{snippets}]}}'

    def new_document(self, length: int | None = None) -> str:
        return self.document(next(self._unused), length)

    def changes(self, snippets: float) -> list[int]:
        """Return document numbers to write, half new and half existing, that add up to about `snippets` snippets."""
        documents = round(snippets / SNIPPETS_PER_DOCUMENT)
        return [next(self._unused) if i % 2 else self.random.randrange(self.documents) for i in range(documents)]

    def small_owner(self) -> int:
        """Return a small owner that has documents, always the same one."""
        ranks = (self._id_and_owner(n)[1] for n in range(self.documents))
        return next(rank for rank in ranks if self._owners // 5 <= rank < self._owners // 3)

    def random_small_owner(self) -> int:
        return self.random.randrange(self._owners // 10, self._owners)

    def random_owner_of(self, snippets: int) -> int:
        """Return the rank of an owner that has about `snippets` snippets, or else of the owner closest to that size."""
        largest = self.snippets / self._owner_weights[-1]
        place = round(largest / snippets * self.random.uniform(0.8, 1.25))  # owner sizes follow Zipf's law
        return min(max(place, 1), self._owners) - 1

    def query(self, rank: int, **more: object) -> str:
        text = " ".join(re.findall(r"\w+", self.random.choice(self._pieces))[:6]) or "memory"
        query = {"text": text, "vector_base64": self.vector(7 * rank), "owners": [_owner(rank)], "limit": 10}
        return json.dumps(query | more)
