"""Random operations give the same results on snipdb and on the in-memory mode of Qdrant's client.

Each operation goes to a random node, so a read also has to see the writes through other nodes. To repeat a failure or
to search longer, set QDRANT_SEED and QDRANT_STEPS. The operations leave out the differences that the manual lists.
"""

import os
import random
import uuid
from collections.abc import Callable
from typing import Any

import pytest
from qdrant_client import QdrantClient
from qdrant_client.http import models
from qdrant_client.http.exceptions import UnexpectedResponse

SEED = int(os.environ.get("QDRANT_SEED", "1"))
STEPS = int(os.environ.get("QDRANT_STEPS", "250"))
DIMENSION = 4

Json = dict[str, Any]
Operation = tuple[str, Json]

IDS = [0, 1, 2, 9, 10, 11, 100, 2**53 + 1, 2**64 - 1, *range(20, 40)]
UUIDS = [str(uuid.UUID(int=n)) for n in (1, 2**100, 2**127, 2**128 - 1, 0xABCDEF << 104)]
TEXTS = ["red", "Red", "red wine", "wine, RED!", "bored", "50%_off", "", "1", "Größe über", "東京", "x" * 300]
TIMES = [
    "2024-03-01",
    "2024-03-01T00:00:00Z",
    "2024-03-01T01:00:00+01:00",
    "2024-02-29 23:30:00",
    "2024-03-01T12:00:00.5",
    "2024-03-02T00:30:00+14:00",
    "2024-03-01T10:15",
    "2025-01-01 00:00:00-0800",
]
INTEGERS = [0, 1, 2, -3, 2**40]
NUMBERS = [*INTEGERS, 1.0, 1.5, -0.25]
NAMES = ["a", "b", "c"]
PATHS = [*NAMES, *NAMES, "a.b", "b.a", "a[]", "a[].b", "b[].a", "b[0]", "a[1].c", "a.b.c", "c[][]", '"x.y"', '"$or"']
PATHS += ["x.y", "a[].b.c"]


class Generator:
    """Makes random operations for one collection. vector_name is None if the collection has no vectors."""

    def __init__(self, rng: random.Random, vector_name: str | None) -> None:
        self.rng = rng
        self.vector_name = vector_name

    def some(self, make: Callable[[], Any], least: int, most: int) -> list[Any]:
        return [make() for _ in range(self.rng.randint(least, most))]

    def id(self) -> int | str:
        if self.rng.random() < 0.8:
            return self.rng.choice(IDS)
        text = self.rng.choice(UUIDS)
        return self.rng.choice([text, text.upper(), text.replace("-", "")])

    def value(self, depth: int) -> object:
        kind = self.rng.randrange(8 if depth < 3 else 4)
        if kind < 4:
            kinds: list[list[Any]] = [TEXTS, TIMES, NUMBERS, [True, False, None, []]]
            return self.rng.choice(kinds[kind])
        if kind < 6:
            return self.some(lambda: self.value(depth + 1), 1, 3)
        return {name: self.value(depth + 1) for name in self.rng.sample(NAMES, 2)}

    def payload(self) -> Json:
        names = [*NAMES, "x.y", "$or", "text"]
        return {name: self.value(1) for name in names if self.rng.random() < 0.7}

    def vector(self) -> list[float]:
        return [self.rng.uniform(-1, 1) for _ in range(DIMENSION)]

    def named(self, vector: object) -> object:
        if self.vector_name is None:
            return {}
        return {self.vector_name: vector} if self.vector_name else vector

    def bounds(self, values: list[Any]) -> Json:
        names = self.rng.sample(["gt", "gte", "lt", "lte"], self.rng.randint(1, 2))
        return {name: self.rng.choice(values) for name in names}

    def match(self) -> Json:
        rng = self.rng
        keywords: list[Any] = rng.choice([TEXTS + TIMES, INTEGERS])
        return rng.choice(
            [
                {"value": rng.choice([*keywords, True, False])},
                {rng.choice(["any", "any", "except"]): rng.sample(keywords, rng.randint(0, 5))},
                {rng.choice(["text", "text_any"]): rng.choice([*TEXTS, "WINE red", "ÜBER"])},
            ]
        )

    def condition(self, depth: int) -> Json:
        rng, key = self.rng, self.rng.choice(PATHS)
        makers: list[Callable[[], Json]] = [
            *[lambda: {"key": key, "match": self.match()}] * 6,
            lambda: {"key": key, "range": self.bounds(NUMBERS)},
            lambda: {"key": key, "range": self.bounds(TIMES[1:6])},
            *[lambda: {"key": key, "values_count": self.bounds([0, 1, 2, 3])}] * 2,
            *[lambda: {rng.choice(["is_empty", "is_null"]): {"key": key}}] * 2,
            lambda: {"has_id": self.some(self.id, 0, 15)},
        ]
        if depth < 2:
            makers += [lambda: self.clauses(depth + 1)] * 3
        return rng.choice(makers)()

    def clauses(self, depth: int) -> Json:
        out: Json = {}
        for name in self.rng.sample(["must", "should", "must_not"], self.rng.choice([1, 1, 1, 2])):
            conditions = self.some(lambda: self.condition(depth), 1, 1 if name == "must" else 3)
            out[name] = self.rng.choice([conditions] * 8 + [conditions[0], []])
        return out

    def filter(self) -> object:
        return models.Filter(**(self.long_filter() if self.rng.random() < 0.1 else self.clauses(0)))

    def long_filter(self) -> Json:
        """Return enough alternatives for snipdb to index them, and sometimes more than it pushes down."""
        rng = self.rng
        count = rng.choice([12, 12, 150])
        # The more alternatives there are, the fewer points each may match.
        alternatives = [{"must": [self.condition(2) for _ in range(2 if count < 100 else 4)]} for _ in range(count)]
        return {rng.choice(["should", "should", "must_not"]): alternatives}

    def points(self) -> object:
        return self.filter() if self.rng.random() < 0.3 else self.some(self.id, 1, 3)

    def parts(self) -> Json:
        paths = self.rng.sample(PATHS, 3)
        with_payload = self.rng.choice([True, True, False, paths, models.PayloadSelectorExclude(exclude=paths)])
        return {"with_payload": with_payload, "with_vectors": self.rng.random() < 0.5}

    def upsert(self) -> Operation:
        ids = self.some(self.id, 1, 15)
        if self.rng.random() < 0.3:
            vectors = self.named([self.vector() for _ in ids])
            return "upsert", {"points": models.Batch(ids=ids, vectors=vectors, payloads=[self.payload() for _ in ids])}
        points = [
            models.PointStruct(
                id=one, vector={} if self.rng.random() < 0.1 else self.named(self.vector()), payload=self.payload()
            )
            for one in ids
        ]
        return "upsert", {"points": points}

    def write(self) -> Operation:
        vectors = [models.PointVectors(id=self.id(), vector=self.named(self.vector())) for _ in range(2)]
        operations: list[Operation] = [
            *[self.upsert()] * 8,
            ("delete", {"points_selector": self.points()}),
            ("set_payload", {"payload": self.payload(), "points": self.points()}),
            ("set_payload", {"payload": {self.rng.choice(NAMES): self.value(3)}, "points": self.points()}),
            ("overwrite_payload", {"payload": self.payload(), "points": self.points()}),
            ("delete_payload", {"keys": self.rng.sample([*NAMES, "text"], 2), "points": self.points()}),
            ("delete_payload", {"keys": self.rng.sample(["a", "b.a", "a[].b", '"x.y"'], 2), "points": self.points()}),
            ("clear_payload", {"points_selector": self.points()}),
        ]
        if self.vector_name is not None:
            operations.append(("update_vectors", {"points": vectors}))
        return self.rng.choice(operations)

    def read(self) -> Operation:
        rng = self.rng
        mmr = models.Mmr(diversity=rng.random(), candidates_limit=rng.choice([None, 12]))
        page = {"limit": rng.choice([1, 3, 10, 5000]), **self.parts()}
        query = {
            **page,
            "query": self.vector(),
            "using": self.vector_name or None,
            "query_filter": rng.choice([None, self.filter(), self.filter()]),
            "offset": rng.choice([0, 0, 2]),
            "score_threshold": rng.choice([None, None, rng.uniform(0, 1.5)]),
        }
        only_filter: Operation = ("query_points", {**query, "query": None, "score_threshold": None})
        nearest: list[Operation] = [
            *[("query_points", query)] * 3,
            ("query_points", {**query, "limit": 5, "query": models.NearestQuery(nearest=self.vector(), mmr=mmr)}),
        ]
        operations: list[Operation] = [
            *([only_filter] * 4 if self.vector_name is None else nearest),
            only_filter,
            *[("scroll", {**page, "scroll_filter": self.filter(), "offset": rng.choice([None, self.id()])})] * 3,
            *[("count", {"count_filter": rng.choice([None, *[self.filter()] * 5])})] * 2,
            ("retrieve", {"ids": self.some(self.id, 0, 6), **self.parts()}),
            ("facet", {"key": rng.choice(PATHS), "facet_filter": self.filter(), "limit": 4}),
        ]
        return rng.choice(operations)


def comparable(result: object, number: Callable[[Any], object]) -> object:
    """Return a result as plain values, without what only a server has. number converts scores and vectors."""
    if isinstance(result, list | tuple):
        return [comparable(item, number) for item in result]
    if isinstance(result, models.QueryResponse):
        return comparable(result.points, number)
    if isinstance(result, models.UpdateResult):
        return result.status
    if isinstance(result, models.Record | models.ScoredPoint):
        vectors = result.vector if isinstance(result.vector, dict) else {"": result.vector}
        return {
            "id": result.id,
            "payload": result.payload,
            "score": number(getattr(result, "score", 0)),
            "vector": {name: vector and number(vector) for name, vector in vectors.items()},
        }
    return result


def outcome(client: object, collection: str, operation: Operation, number: Callable[[Any], object]) -> object:
    method, arguments = operation
    try:
        return comparable(getattr(client, method)(collection, **arguments), number)
    except KeyError:
        return "a point is missing"
    except UnexpectedResponse as error:
        if error.status_code == 404 and b"No point with id" in error.content:
            return "a point is missing"
        raise


@pytest.mark.parametrize(("distance", "vector_name"), [("Cosine", ""), ("Dot", "dense"), ("Euclid", ""), ("Dot", None)])
def test_same_results(distance: str, vector_name: str | None) -> None:
    rng = random.Random(f"{SEED} {distance} {vector_name}")
    nodes = [QdrantClient(url=url) for url in os.environ["SNIPDB_ENDPOINTS"].split(",")]
    oracle = QdrantClient(":memory:")
    generator = Generator(rng, vector_name)
    collection = f"differential-{uuid.uuid4()}"
    vectors = generator.named(models.VectorParams(size=DIMENSION, distance=distance))
    for client in (oracle, nodes[0]):
        client.create_collection(collection, vectors)
    assert nodes[-1].get_collection(collection).config.params.vectors == vectors
    everything: Operation = ("scroll", {"limit": 100, "with_vectors": True})
    found = 0
    for step in range(STEPS):
        operations = [generator.write(), everything] if rng.random() < 0.2 or step < 5 else [generator.read()]
        for operation in operations:
            want = outcome(oracle, collection, operation, lambda x: pytest.approx(x, abs=1e-5))
            got = outcome(rng.choice(nodes), collection, operation, lambda x: x)
            assert got == want, f"seed {SEED}, step {step}: {operations[0]}"
            found += operation[0] == "query_points" and want != []
    assert found > STEPS / 10, "the filters leave too little to compare"
    assert nodes[-1].delete_collection(collection)
