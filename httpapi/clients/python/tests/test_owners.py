"""Ids per owner, quotas and the change feed, with real nodes."""

import asyncio
import inspect
import pickle
import threading
from collections.abc import Callable, Iterator
from functools import partial
from itertools import product
from typing import Any
from uuid import uuid4

import httpx
import pytest

import snipdb

A1, A2 = snipdb.Owner("agent", "a1"), snipdb.Owner("agent", "a2")


@pytest.fixture
def name() -> str:
    return f"owners-{uuid4()}"


def texts(notes: Any) -> dict[tuple[snipdb.Owner | None, str], str]:
    return {(doc.owner, doc.id): doc.text for doc in notes.list()}


@pytest.mark.parametrize("ids", ["per_owner", None])
def test_calls_by_id_keep_to_the_owner(db: Any, name: str, ids: str | None) -> None:
    everybody = db.collection(name, ids="per_owner")
    everybody.put_many({"id": id, "text": "other", "owner": owner} for id in "xy" for owner in (None, A2))
    others = texts(everybody)
    mine = db.collection(name, owner=A1, ids=ids)
    assert (mine.get("x"), mine.get(["x"]), mine.delete("x")) == (None, [], 0)
    with pytest.raises(snipdb.Error, match="not_found"):
        mine.append("x", "more")

    mine.put("x", "one", new=True)
    mine.put_many([("y", "two")])
    mine.append("x", "more")
    mine.update("x", lambda _: {"title": "Mine"})
    mine.update("y", lambda doc: {"text": doc.text.upper()})
    assert [(doc.title, doc.texts) for doc in mine.get(["x", "y"])] == [("Mine", ["one", "more"]), ("", ["TWO"])]
    assert mine.get("x").owner == A1
    assert everybody.get("x").owner is None
    assert [doc.owner for doc in everybody.get(["x"])] == [None, A1, A2]
    assert mine.delete(["x", "y"]) == 2
    assert texts(everybody) == others
    assert (everybody.delete("x"), everybody.count()) == (1, 3)


def test_writes_of_several_requests_keep_to_the_owner(db: Any, name: str) -> None:
    everybody = db.collection(name, ids="per_owner")
    everybody.put("x", "ownerless")
    large = ["x" * 900_000] * 3
    everybody.put("x", large, owner=A1)
    assert everybody.put("x", "split", owner=A2, split=True).texts == ["split"]
    assert [notes.get("x").texts for notes in (everybody, everybody.for_owner(A1))] == [["ownerless"], large]

    embedded = db.collection(f"{name}-embedded", ids="per_owner", embedder="local")
    embedded.put_many(({"id": "x", "text": owner.id, "owner": owner} for owner in (A1, A2)), wait="embedded")
    assert [doc.embedded for doc in embedded.list()] == [True, True]


CONDITIONS = {
    "search": ("owners", "ids"),
    "recall": ("owners", "ids"),
    **dict.fromkeys(("list", "page", "count", "count_by", "count_by_owner"), ("owner", "owners")),
    **dict.fromkeys(("put", "put_file", "put_folder"), ("owner",)),
    **dict.fromkeys(("get", "forget"), ("ids",)),
    "delete": ("ids", "where", "owner", "created_since", "created_before", "updated_since", "updated_before"),
    "update_many": ("where", "owner", "created_since", "created_before", "updated_since", "updated_before"),
}
REQUIRED: dict[str, dict[str, object]] = {
    "count_by": {"field": "n"},
    "put": {"id": "x", "text": "new"},
    "put_file": {"file": b"new", "name": "x.txt"},
    "put_folder": {"folder": "missing"},
    "delete": {"where": {"n": 1}},
    "update_many": {"where": {"n": 1}, "metadata": {"n": 2}},
}


def test_examples_explanations_and_counts_by_owner(db: Any, name: str) -> None:
    everybody = db.collection(name, ids="per_owner", embedder="")
    for owner, id in ((A1, "x"), (A1, "y"), (A2, "x")):
        everybody.put(id, "green tea", owner=owner, metadata={"id": id})
    [hit] = everybody.for_owner(A1).search(like="x", explain=True)
    assert (hit.id, hit.explain.text.words, hit.explain.text.points) == ("y", ["green", "tea"], hit.score)
    assert [hit.owner for hit in everybody.for_owner(A1).search(like="y", owners=[A2])] == [A2]
    forced = everybody.for_owner(A1, force_owner=True)
    with pytest.raises(ValueError, match="force_owner"):
        forced.search(like={"id": "x", "owner": A2})
    assert len(everybody.search(like={"id": "x", "owner": A2, "index": 0})) == 2
    assert everybody.count_by_owner() == [(A1, 2), (A2, 1)]
    assert everybody.count_by_owner({"id": "y"}) == [(A1, 1)]


def test_all_calls_with_owners_or_ids_are_listed() -> None:
    for call, method in inspect.getmembers(snipdb.Collection, inspect.isfunction):
        if call not in ("for_owner", "__init__"):
            names = inspect.signature(method).parameters.keys() & {"owner", "owners", "ids"}
            assert names <= {*CONDITIONS.get(call, ())}, call


@pytest.mark.parametrize(("call", "condition"), [(call, one) for call, some in CONDITIONS.items() for one in some])
def test_none_is_no_condition(notes: Any, call: str, condition: str) -> None:
    for docs in (notes, notes.for_owner(A1)):
        with pytest.raises(TypeError, match=f"{condition} can't be None"):
            [*getattr(docs, call)(**REQUIRED.get(call, {}) | {condition: None})]  # list runs only when it is iterated


def test_an_empty_value_reaches_nobody(db: Any, name: str) -> None:
    everybody = db.collection(name, ids="per_owner")
    everybody.put_many({"id": "x", "text": "old", "owner": owner, "metadata": {"n": 1}} for owner in (None, A1, A2))
    before = [*everybody.list(where=None, created_before=None)]
    assert len(before) == 3
    calls: list[Callable[[Any], object]] = [
        everybody.for_owner,
        lambda empty: db.collection(name, owner=empty),
        lambda empty: everybody.count(owner=empty),
        lambda empty: everybody.count(owners=empty),
        lambda empty: everybody.put("x", "new", owner=empty),
        lambda empty: everybody.delete(empty, where={"n": 1}),
        lambda empty: everybody.delete(where=empty),
        lambda empty: everybody.delete(where={"n": 1}, created_before=empty),
        lambda empty: everybody.delete(where={"n": 1}, owner=empty),
        lambda empty: everybody.update_many({"n": 1}, metadata={"n": 2}, owner=empty),
        lambda empty: everybody.batch([{"op": "delete", "id": "x", "owner": empty}]),
        lambda empty: everybody.batch([{"op": "update", "id": "x", "title": "new", "revision": empty}]),
    ]
    empties: list[object] = [None, "", (), [], {}]
    for call, empty in product(calls, empties):
        with pytest.raises(TypeError if empty is None else (TypeError, ValueError, snipdb.Error)):
            call(empty)
    for condition, empty in product(("where", "created_before"), ("", ())):
        with pytest.raises(TypeError, match=condition):
            everybody.count(**{condition: empty})
    with pytest.raises(TypeError, match="where can't be None"):
        everybody.update_many(None, metadata={"n": 2}, owner=A1)
    with pytest.raises(ValueError, match="where is empty"):
        everybody.update_many({}, metadata={"n": 2})
    with pytest.raises(TypeError, match=r"'session' is None.*\$exists"):
        everybody.delete(where={"session": None})
    with pytest.raises(ValueError, match="folder is empty"):
        everybody.put_folder("", sync=True, source="notes")
    assert [*everybody.list({"session": None})] == before


RECORDS: dict[str, Callable[[Any, Any], object]] = {
    "mapping": lambda notes, owner: notes.put_many([{"id": "x", "text": "new", "owner": owner}]),
    "export": lambda notes, owner: notes.put_many([{"id": "x", "snippets": [{"content": "new"}], "owner": owner}]),
    "export in capitals": lambda notes, owner: notes.put_many(
        [{"id": "x", "snippets": [{"content": "new"}], "owner": A1.to_dict(), "Owner": owner}]
    ),
    "Document": lambda notes, owner: notes.put_many([snipdb.Document("x", ["new"], owner=owner)]),
    "batch": lambda notes, owner: notes.batch([{"op": "put", "id": "x", "text": "new", "owner": owner}]),
}


@pytest.mark.parametrize("write", RECORDS.values(), ids=RECORDS)
@pytest.mark.filterwarnings("error:snipdb")
def test_a_record_does_not_choose_its_owner(db: Any, name: str, write: Any) -> None:
    everybody = db.collection(name, ids="per_owner")
    mine = everybody.for_owner(A1)
    everybody.put("x", "old", owner=A2)
    with pytest.raises(snipdb.Error, match=r"for_owner.*force_owner=True") as caught:
        write(mine, A2.to_dict())
    assert (caught.value.code, caught.value.outcome, caught.value.id) == ("forbidden", "not_applied", "x")
    assert texts(everybody) == {(A2, "x"): "old"}
    for notes, owner in ((mine, None), (mine, A1.to_dict()), (mine.for_owner(A1, force_owner=True), A2.to_dict())):
        write(notes, owner)
        assert texts(everybody) == {(A2, "x"): "old", (A1, "x"): "new"}
        mine.delete("x")


def test_a_refused_record_stops_no_other(notes: Any) -> None:
    with pytest.raises(snipdb.PutManyError) as caught:
        notes.for_owner(A1).put_many([("x", "mine"), {"id": "y", "text": "yours", "owner": A2}, ("z", "mine")])
    assert ([error.id for error in caught.value.errors], caught.value.outcome) == (["y"], "unknown")
    assert texts(notes) == {(A1, "x"): "mine", (A1, "z"): "mine"}


@pytest.mark.parametrize("force_owner", [None, True])
def test_a_batch_deletes_nothing_of_another_owner(notes: Any, force_owner: object) -> None:
    notes.put("x", "old", owner=A2)
    with pytest.raises(ValueError if force_owner else snipdb.Error, match="a2"):
        notes.for_owner(A1, force_owner=force_owner).batch([{"op": "delete", "id": "x", "owner": A2}])
    assert notes.count() == 1


def test_force_owner_can_not_be_turned_off(db: Any, notes: Any) -> None:
    for call in (
        partial(db.collection, "notes", owner=A1),
        partial(notes.for_owner, A1),
        partial(notes.put_file, b"text", name="x.txt", owner=A1),
        partial(notes.put_folder, "missing", owner=A1),
    ):
        with pytest.raises(ValueError, match="use a collection without an owner"):
            call(force_owner=False)


def test_a_forced_owner_stays() -> None:
    """The table in cmd/internal/test/reach tries each call on documents with a forced owner."""
    with snipdb.Client("http://n1:8001") as db:
        with pytest.raises(ValueError, match="needs an owner"):
            db.collection("notes", force_owner=True)
        forced = db.collection("notes", owner=A1, force_owner=True)
        for same in (forced, forced.for_owner(A1), pickle.loads(pickle.dumps(forced))):  # noqa: S301
            assert repr(same).endswith("owner=('agent', 'a1'), force_owner=True)")
            with pytest.raises(ValueError, match="can't name"):
                same.count(owners=[A1, A2])
        for force_owner in (None, True):
            with pytest.raises(ValueError, match="for_owner can't change"):
                forced.for_owner(A2, force_owner=force_owner)


def test_ids_are_fixed(db: Any, name: str) -> None:
    db.collection(name).put("x", "text")
    with pytest.raises(snipdb.Error, match="exists with ids='global'") as caught:
        db.collection(name, owner=A1, ids="per_owner").put("y", "text")
    assert (caught.value.code, caught.value.field) == ("collection_conflict", "ids")
    assert db.collection(name).count() == 1
    with pytest.raises(ValueError, match='"global" or "per_owner"'):
        db.collection(name, ids="owner")


def test_deleted_collection(db: Any, endpoints: list[str], name: str) -> None:
    """A write creates it again with its settings, unless it may not."""
    mine = db.collection(name, owner=A1, ids="per_owner")
    late = db.collection(name, owner=A1, approximate=True, create_collection=False)
    writes: list[Callable[[Any], object]] = [
        lambda notes: notes.put("x", "text"),
        lambda notes: notes.put_many([("x", "text")]),
        lambda notes: notes.put_many([("x", "text")], wait="embedded"),
        lambda notes: notes.put_file(b"text", name="x.txt"),
    ]
    with pytest.raises(snipdb.Error, match="not_found"):
        late.open()
    with snipdb.Client(endpoints) as other:
        for write in writes:
            write(mine)
            write(late)
            assert (mine.info().ids, mine.count()) == ("per_owner", 1)
            assert other.collection(name).drop()
            with pytest.raises(snipdb.Error) as caught:
                write(late)
            assert (caught.value.code, caught.value.outcome) == ("not_found", "not_applied")
        assert not other.collection(name).drop()


def test_quota(db: Any, name: str) -> None:
    everybody = db.collection(name, ids="per_owner", quota={"documents": 2, "bytes": 0})
    mine = everybody.for_owner(A1)
    everybody.put("x", "text", owner=A2)
    with pytest.raises(snipdb.PutManyError) as several:
        mine.put_many((id, "text") for id in "xyz")
    with pytest.raises(snipdb.QuotaError) as one:
        mine.put("another", "text")
    for error in (*several.value.errors, pickle.loads(pickle.dumps(one.value))):  # noqa: S301
        assert isinstance(error, snipdb.QuotaError)
        assert (error.resource, error.limit, error.used, error.requested) == ("documents", 2, 2, 1)
    assert (one.value.code, one.value.outcome, one.value.attempts) == ("quota_exceeded", "not_applied", 1)

    usage = {one.owner: one for one in everybody.usage_by_owner()}
    assert (usage[A1].documents, usage[A2].documents) == (2, 1)
    assert mine.usage() == usage[A1]
    assert everybody.usage() == snipdb.Usage(None, 3, usage[A1].bytes + usage[A2].bytes)
    assert everybody.for_owner(("agent", "new")).usage().bytes == 0 < usage[A2].bytes
    assert everybody.info().quota == {"documents": 2}
    assert everybody.configure(quota={}).quota == {}
    mine.put("another", "text")


@pytest.fixture
def secured() -> Iterator[tuple[snipdb.Client, snipdb.Client, snipdb.Client]]:
    """Return clients of a node with tokens: an administrator's, and one of A1 that writes and one that reads."""
    with snipdb.local() as db:
        headers: dict[str, str] = {}
        clients: list[snipdb.Client] = []
        for role in ("admin", "write", "read"):
            body = {"role": role} | ({"owner": A1._asdict()} if clients else {})
            token = httpx.post(f"{db.endpoints[0]}/v1/tokens", json=body, headers=headers).json()["token"]
            headers = headers or {"Authorization": f"Bearer {token}"}
            clients.append(snipdb.Client(db.endpoints, token))
        yield clients[0], clients[1], clients[2]


def test_owners_token(secured: tuple[snipdb.Client, snipdb.Client, snipdb.Client]) -> None:
    admin, writer, reader = secured
    with pytest.raises(snipdb.Error, match="not_found"):
        writer.collection("memory", ids="per_owner", create_collection=False).put("x", "text")
    writer.collection("memory", owner=A1, ids="per_owner").put("x", "mine")
    admin.collection("memory", owner=A2).put("x", "yours")
    memory = reader.collection("memory", ids="per_owner")
    for mine in (memory, memory.for_owner(A1)):
        assert [doc.text for doc in mine.get(["x"], consistency="linearizable")] == ["mine"]
        assert [change.owner for change in mine.changes()] == [A1]
        assert mine.usage().documents == 1

    for _ in range(2):
        info = writer.collection("bytes", ids="per_owner").open(analyzer="none")
        assert info
        assert (info.ids, info.analyzer) == ("per_owner", "none")
    admin.collection("global").create()
    with pytest.raises(snipdb.Error, match="exists with ids='global'"):
        writer.collection("global", ids="per_owner").put("x", "text")
    with pytest.raises(snipdb.Error, match="forbidden"):
        writer.collection("memory", quota={"documents": 5}).put("x", "text")


def apply(mirror: dict[Any, str], change: snipdb.Change) -> None:
    if change.reset:
        mirror.clear()
    elif change.document:
        mirror[change.owner, change.id] = change.document.text
    else:
        mirror.pop((change.owner, change.id), None)


def test_every_cursor_is_safe_to_store(db: Any, name: str) -> None:
    notes = db.collection(name, ids="per_owner")
    notes.put_many({"id": id, "text": "old", "vectors": [1, 0], "owner": owner} for id in "xy" for owner in (A1, A2))
    changes = [*notes.changes(vectors=True)]
    assert [change.document.vectors for change in changes] == [[[1, 0]]] * 4
    notes.delete(owner=A1)
    notes.put("x", "new", owner=A2)
    for handled in range(1, len(changes) + 1):
        mirror: dict[Any, str] = {}
        for change in [*changes[:handled], *notes.changes(changes[handled - 1].cursor)]:
            apply(mirror, change)
        assert mirror == texts(notes)
    assert {change.owner for change in notes.for_owner(A2).changes()} == {A2}


def test_start_over(db: Any, name: str) -> None:
    notes = db.collection(name)
    notes.put("old", "text")
    cursors: list[str] = []
    assert len([*notes.changes(on_caught_up=cursors.append)]) == 1
    assert [*notes.changes(cursors[-1])] == []
    notes.drop()
    with pytest.raises(snipdb.Error, match="not_found"):
        list(notes.changes(cursors[-1], follow=True))
    notes.put("new", "text")
    assert [(change.reset, change.id) for change in notes.changes(cursor=cursors[-1])] == [(True, ""), (False, "new")]


def test_follow_until_stopped(endpoints: list[str], name: str) -> None:
    with snipdb.Client(endpoints) as db:
        notes = db.collection(name)
        notes.create()
        stop = threading.Event()
        cursors = []

        def caught_up(cursor: str) -> None:
            cursors.append(cursor)
            if len(cursors) == 2:  # after a long poll without changes
                notes.put("x", "text")

        for change in notes.changes(follow=True, max_wait=0.05, stop=stop, on_caught_up=caught_up):
            assert change.id == "x"
            stop.set()
        assert stop.is_set()


def test_follow_until_cancelled(endpoints: list[str], name: str) -> None:
    async def run() -> None:
        async with snipdb.AsyncClient(endpoints) as db:
            notes = db.collection(name)
            await notes.create()
            events: asyncio.Queue[str] = asyncio.Queue()

            async def follow() -> None:
                async for change in notes.changes(follow=True, on_caught_up=lambda _: events.put("caught up")):
                    await events.put(change.id)

            task = asyncio.create_task(follow())
            assert await events.get() == "caught up"
            await notes.put("x", "text")
            while await events.get() != "x":
                pass
            assert await events.get() == "caught up"
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task

    asyncio.run(asyncio.wait_for(run(), 60))
