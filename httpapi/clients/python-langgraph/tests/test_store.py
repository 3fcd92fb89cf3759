import asyncio
import json
from collections.abc import Sequence
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID

import pytest
import snipdb
from langgraph.store.base import BaseStore, GetOp, InvalidNamespaceError, PutOp, SearchOp
from langgraph.store.memory import InMemoryStore

from langgraph_snipdb import SnipdbStore


@pytest.fixture
def store(db: snipdb.Client, name: str) -> SnipdbStore:
    return SnipdbStore(db.collection(name, embedder="local"), fields=["text", "notes[*].title"])


def keys(items: Any) -> list[str]:
    return [item.key for item in items]


def test_items(store: SnipdbStore) -> None:
    value = {"text": "red apples", "list": [1, None, {"a": 1.5}], "empty": {}}
    store.put(("users", "1"), "k", value)
    first = store.get(("users", "1"), "k")
    assert first
    assert (first.namespace, first.key, first.value) == (("users", "1"), "k", value)
    store.put(("users", "1"), "k", {"n": 1})
    second = store.get(("users", "1"), "k")
    assert second
    assert (second.value, second.created_at) == ({"n": 1}, first.created_at)
    assert second.updated_at > first.updated_at
    store.delete(("users", "1"), "k")
    store.delete(("users", "1"), "k")
    assert store.get(("users", "1"), "k") is None


@pytest.mark.parametrize("key", ["a/b", "..", ".a", "k" * 1000, "\n", "ключ"])
def test_any_key(store: SnipdbStore, key: str) -> None:
    store.put(("a", "b/c"), key, {"key": key})
    store.put(("a/b", "c"), key, {})
    found = store.get(("a", "b/c"), key)
    assert found
    assert (found.key, found.value) == (key, {"key": key})


def test_search(store: SnipdbStore) -> None:
    store.put(("users", "1"), "a", {"text": "red apples", "year": 2024, "about": {"lang": "en", "tags": ["x", "y"]}})
    store.put(("users", "2"), "b", {"notes": [{"title": "fast cars"}, {"title": "green pears"}], "year": 2025})
    store.put(("users", "2"), "c", {"text": "green pears", "year": 2026}, index=False)
    store.put(("users", "2"), "d", {"text": "red", "other": "green pears"}, index=["other"])
    assert keys(store.search(("users",), query="red apples", limit=1)) == ["a"]
    best = store.search(("users", "2"), query="green pears")
    assert sorted(keys(best)) == ["b", "d"]
    assert best[0].score
    assert keys(store.search(("users",), query="green pears", filter={"year": 2025})) == ["b"]
    assert keys(store.search(("users",))) == ["d", "c", "b", "a"]
    assert keys(store.search((), limit=2, offset=1)) == ["c", "b"]
    assert keys(store.search(("users", "2"), filter={"year": {"$gt": 2025}})) == ["c"]
    assert keys(store.search(("users",), filter={"year": {"$gte": 2024, "$ne": 2025}})) == ["c", "a"]
    assert keys(store.search((), filter={"about": {"lang": "en", "tags": ["x", "y"]}})) == ["a"]
    assert store.search(("user",)) == []


def test_owners(db: snipdb.Client, name: str) -> None:
    one, other = (SnipdbStore(db.collection(name, owner=("agent", agent))) for agent in ("a1", "a2"))
    one.put(("a",), "k", {"text": "mine"})
    other.put(("b",), "l", {"text": "mine"})
    assert other.get(("a",), "k") is None
    assert keys(other.search((), query="mine")) == keys(other.search(())) == ["l"]
    assert other.list_namespaces() == [("b",)]
    other.put(("a",), "k", {"text": "yours"})
    other.delete(("a",), "k")
    found = one.get(("a",), "k")
    assert found
    assert found.value == {"text": "mine"}


def test_batch(store: SnipdbStore) -> None:
    async def batch() -> Any:
        return await store.abatch(
            [
                PutOp(("a",), "k", {"n": 1}),
                GetOp(("a",), "k"),
                PutOp(("a",), "k", {"n": 2}),
                PutOp(("a",), "l", {"n": 3}),
                SearchOp(("a",)),
            ]
        )

    assert asyncio.run(batch()) == [None, None, None, None, []]
    found = asyncio.run(batch())
    assert found[1].value == {"n": 2}
    assert sorted(keys(found[4])) == ["k", "l"]
    with pytest.raises(InvalidNamespaceError):
        store.batch([GetOp(("a.b",), "k")])


def test_namespaces(store: SnipdbStore) -> None:
    for namespace in [("a", "b", "c"), ("a", "b", "d", "e"), ("a", "b", "d", "i"), ("a", "b", "f"), ("a", "c", "f")]:
        store.put(namespace, "k", {})
    assert store.list_namespaces(prefix=("a", "b"), max_depth=3) == [("a", "b", "c"), ("a", "b", "d"), ("a", "b", "f")]
    assert store.list_namespaces(prefix=("a", "*", "f")) == [("a", "b", "f"), ("a", "c", "f")]
    assert store.list_namespaces(suffix=("f",)) == [("a", "b", "f"), ("a", "c", "f")]
    assert store.list_namespaces(prefix=("a", "b"), suffix=("*", "i")) == [("a", "b", "d", "i")]
    assert store.list_namespaces(limit=1, offset=1) == [("a", "b", "d", "e")]


def test_long_values(store: SnipdbStore) -> None:
    value = {"lines": [f'"é" line {i}' for i in range(50_000)], "year": 2026}
    store.put(("files",), "long", value, index=["lines[0]"])
    store.put(("files",), "hidden", value, index=False)
    found = store.get(("files",), "hidden")
    assert found
    assert found.value == value
    assert keys(store.search(("files",), query="line")) == ["long"]
    assert len(store.search(("files",), filter={"year": 2026})) == 2
    with pytest.raises(ValueError, match="'k' has 2000009 bytes"):
        store.put(("files",), "k", {"x": "y" * 2_000_000})


PRIVATE = {"content": {"level": "private"}}
NOT_PRIVATE = {"content": {"level": {"$ne": "private"}}}


@pytest.mark.parametrize(
    ("text", "is_cut"),
    [
        pytest.param("word " * 12_000, False, id="60 KB"),
        pytest.param("word " * 280_000, True, id="1.4 MB"),
        pytest.param("word\n" * 140_000, True, id="many lines"),
        pytest.param(["word"] * 150_000, True, id="a long list"),
        pytest.param({f"{n}": "word" for n in range(70_000)}, True, id="many fields"),
        pytest.param(json.loads('{"a":' * 30 + json.dumps("word " * 12_000) + "}" * 30), True, id="deep"),
    ],
)
@pytest.mark.filterwarnings("ignore:.*has no embedder")
def test_no_filter_is_tested_on_a_cut_value(db: snipdb.Client, name: str, text: object, *, is_cut: bool) -> None:
    store = SnipdbStore(db.collection(name, embedder=""))
    store.put(("a",), "k", {"content": {"level": "private", "text": text}})
    no_text = {"$not": {"content": {"text": {"$exists": True}}}}
    for query in (None, "word"):
        assert keys(store.search(("a",), query=query, filter=PRIVATE)) == ["k"]
        assert keys(store.search(("a",), query=query, filter=NOT_PRIVATE)) == []
        assert keys(store.search(("a",), query=query, filter={"archived": {"$ne": True}})) == ["k"]
        assert store.search(("b",), query=query, filter=no_text) == []
        with pytest.raises(ValueError, match="'k' that is too long") if is_cut else nullcontext():
            assert store.search(("a",), query=query, filter=no_text) == []


def test_filters_see_what_the_last_release_has_cut(db: snipdb.Client, name: str) -> None:
    docs = db.collection(name, embedder="")
    value = {"year": 2026, "content": {"level": "private", "text": "word " * 12_000}}
    metadata = {"namespaces": ["a"], "key": "k", "value": {"year": 2026}, "long": True}
    old = docs.put("a..k", json.dumps(value), metadata=metadata)
    store = SnipdbStore(docs)
    assert store.search(("a",), filter=NOT_PRIVATE) == []
    [item] = store.search(("a",), filter=PRIVATE)
    assert (item.value, item.updated_at) == (value, old.updated_at)


def test_time_to_live(db: snipdb.Client, name: str) -> None:
    docs = db.collection(name)
    store = SnipdbStore(docs, ttl={"default_ttl": 60})

    def left() -> timedelta:
        (doc,) = docs.list()
        assert doc.expires_at
        assert doc.created_at
        return doc.expires_at - doc.created_at

    store.put(("a",), "k", {"n": 1})
    hour = left()
    assert timedelta(minutes=59) < hour < timedelta(minutes=61)
    (doc,) = docs.list()
    docs.update(doc.id, lambda _: {"expires_at": datetime.now(UTC) + timedelta(minutes=30)})
    written = store.get(("a",), "k", refresh_ttl=False)
    assert left() < timedelta(minutes=31)
    assert store.get(("a",), "k")
    assert left() >= hour
    assert store.get(("a",), "k") == written  # reading it is no change
    store.put(("a",), "k", {"n": 1}, ttl=-1)
    assert store.get(("a",), "k") is None


def test_many_namespaces(db: snipdb.Client, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    store, reference = SnipdbStore(db.collection(name, embedder="")), InMemoryStore()
    names = [("users", f"u{n}", "notes") for n in range(1500)] + [
        ("users",),
        ("users-old", "é"),
        ("a\x01",),
        ("z", "y"),
    ]
    for one in (store, reference):
        one.batch([PutOp(namespace, "k", {"text": "x" * 500}, index=False) for namespace in names])
    options: dict[str, Any]
    for options in (
        {"limit": 2000},
        {"offset": 1200, "limit": 3},
        {"max_depth": 1},
        {"prefix": ("users", "*"), "max_depth": 2, "offset": 700},
        {"suffix": ("y",)},
    ):
        assert store.list_namespaces(**options) == reference.list_namespaces(**options)
    received, send = [], db._send

    def counting(request: Any) -> Any:
        reply = send(request)
        received.append(len(reply.body))
        return reply

    monkeypatch.setattr(db, "_send", counting)
    assert store.list_namespaces(limit=2) == [("a\x01",), ("users",)]
    assert sum(received) < 100_000


def test_index_with_own_embeddings(db: snipdb.Client, name: str) -> None:
    async def embed(texts: Sequence[str]) -> list[list[float]]:
        return [[text.count("a"), text.count("b"), 1] for text in texts]

    async def search(store: BaseStore) -> list[tuple[str, Any, float]]:
        await store.aput(("n",), "a", {"text": "aaa", "other": "bbb"})
        await store.aput(("n",), "b", {"text": "abb", "long": "x" * 60_000})
        return [(item.key, item.value, round(item.score or 0, 4)) for item in await store.asearch(("n",), query="b")]

    index: Any = {"embed": embed, "dims": 3, "fields": ["text"]}
    ours, theirs = SnipdbStore(db.collection(name), index=index), InMemoryStore(index=index)
    assert asyncio.run(search(ours)) == asyncio.run(search(theirs))


def test_values_become_json(store: SnipdbStore) -> None:
    store.put(("a",), "k", {"id": UUID(int=7), "at": datetime(2025, 3, 4, tzinfo=UTC)}, index=["$"])
    (item,) = store.search(("a",), filter={"id": UUID(int=7)})
    assert item.value == {"id": str(UUID(int=7)), "at": "2025-03-04T00:00:00+00:00"}


def test_ids_per_owner(db: snipdb.Client, name: str) -> None:
    shared = db.collection(name, ids="per_owner")
    ida, ben = (SnipdbStore(shared.for_owner(("user", user))) for user in ("ida", "ben"))
    everybody = SnipdbStore(shared)
    ida.put(("drinks",), "k", {"text": "green tea"})
    ben.put(("drinks",), "k", {"text": "black tea"})
    ben.delete(("drinks",), "k")
    assert [item.value for item in ida.search(("drinks",), query="tea")] == [{"text": "green tea"}]

    # With an owner's token and no owner in the collection, items of several owners get the same id.
    everybody.put(("drinks",), "k", {"text": "white tea"}, ttl=60)
    docs = db.collection(name)
    doc = docs.get("drinks..k")
    assert doc
    soon = datetime.now(UTC) + timedelta(minutes=5)
    metadata = doc.metadata | {"value": {"text": "red tea"}}
    docs.put(doc.id, "red tea", owner=("user", "cy"), metadata=metadata, expires_at=soon, wait="embedded")
    found = everybody.search(("drinks",), query="tea", refresh_ttl=True)
    assert sorted(item.value["text"] for item in found) == ["green tea", "red tea", "white tea"]
    assert all(one.expires_at and one.expires_at > soon for one in docs.get([doc.id]))
    everybody.delete(("drinks",), "k")
    assert everybody.get(("drinks",), "k") is None


def test_a_question_has_no_operators(store: SnipdbStore) -> None:
    store.put(("trips",), "k", {"text": "Trains to Lisbon"})
    assert keys(store.search(("trips",), query="trains -Lisbon +urgent")) == ["k"]


@pytest.mark.parametrize("query", [None, "note"])
def test_filters_are_combined(store: SnipdbStore, query: str | None) -> None:
    for key, kind, year in (("a", "food", 2024), ("b", "travel", 2026), ("c", "work", 2026)):
        store.put(("ana",), key, {"text": "note", "kind": kind, "year": year, "about": {"lang": key}})
    store.put(("ben",), "d", {"text": "note", "kind": "food"})
    filters: list[tuple[dict[str, Any], str]] = [
        ({"$or": [{"kind": "food"}, {"kind": "travel"}]}, "ab"),
        ({"$and": [{"kind": "travel"}, {"year": {"$gte": 2025}}]}, "b"),
        ({"$not": {"kind": "work"}}, "ab"),
        ({"year": 2026, "$not": {"$or": [{"about": {"lang": "b"}}, {"kind": "food"}]}}, "c"),
        ({"$or": [{"kind": "food"}, {"kind": "work"}], "about": {"$or": [{"lang": "b"}, {"lang": "c"}]}}, "c"),
        ({"about": {"$exists": True, "lang": "a"}}, "a"),
        ({"year": {"$not": {"$gt": 2025}}}, "a"),
    ]
    for wanted, found in filters:
        assert sorted(keys(store.search(("ana",), query=query, filter=wanted))) == [*found], wanted


@pytest.mark.parametrize(
    "wanted",
    [
        {"$nor": [{"kind": "food"}]},
        {"$eq": 1},
        {"$or": []},
        {"$or": {"kind": "food"}},
        {"$and": ["food"]},
        {"$not": {}},
        {"about": {}},
        {"about.lang": "a"},
        {"kind": {"$near": "food"}},
    ],
    ids=str,
)
def test_a_filter_without_a_translation_is_refused(store: SnipdbStore, wanted: dict[str, Any]) -> None:
    with pytest.raises((ValueError, snipdb.Error), match=r"\$|filter"):
        store.search((), filter=wanted)
