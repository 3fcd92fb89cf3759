"""Pages, orders, conditions on time, changes by filter, and documents that go to another owner."""

import copy
from dataclasses import asdict, replace
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import uuid4

import pytest

import snipdb

START = datetime(2020, 1, 1, tzinfo=UTC)
GUEST, ANA, BEN = (snipdb.Owner("user", name) for name in ("guest", "ana", "ben"))


def fill(notes: Any, count: int) -> None:
    notes.put_many(
        {"id": n, "text": "chat", "metadata": {"n": n}, "created_at": START + timedelta(days=n)} for n in range(count)
    )


def test_pages_by_a_field(notes: Any) -> None:
    fill(notes, 12)
    query = {"order_by": "-n", "created_since": START + timedelta(days=7)}
    first = notes.page(limit=3, **query)
    second = notes.page(limit=3, cursor=first.next_cursor, **query)
    assert [doc.id for doc in first.documents + second.documents] == ["11", "10", "9", "8", "7"]
    assert second.next_cursor is None
    assert [*notes.list(cursor=first.next_cursor, **query)] == second.documents
    hit = notes.search("chat", where={"n": 0})[0]
    assert (hit.created_at, hit.updated_at) == (START, notes.get(0).updated_at)


def test_one_call_covers_more_than_one_request(notes: Any) -> None:
    fill(notes, 1030)
    age = START + timedelta(days=1020)
    assert len(notes.page(limit=1010, texts=False).documents) == 1010
    assert notes.count_by("n", limit=1) == [(0, 1)]
    assert notes.update_many(metadata={"old": True}, created_before=age) == 1020
    assert notes.delete(created_before=age) == 1020
    assert (notes.count(), notes.count({"old": True})) == (10, 0)


def test_update_without_a_function(notes: Any) -> None:
    fill(notes, 1)
    assert notes.update(0, {"metadata": {"done": True}}).metadata == {"n": 0, "done": True}
    notes.update(0, {"text": "new", "metadata": {"n": None}})
    assert (notes.get(0).text, notes.get(0).metadata) == ("new", {"done": True})
    with pytest.raises(ValueError, match="done"):
        notes.update(0, {"done": False})
    with pytest.raises(snipdb.Error, match="not_found"):
        notes.for_owner(BEN).update(0, {"title": "Mine"})


def test_a_document_that_was_read_gets_the_owner_of_the_collection(db: Any) -> None:
    everybody = db.collection(f"owners-{uuid4()}", ids="per_owner")
    guest, account = everybody.for_owner(GUEST), everybody.for_owner(ANA)
    guest.put("read", "text")
    doc = guest.get("read")
    of_ben = everybody.put("other", "text", owner=BEN)
    copies = [doc, copy.deepcopy(doc), snipdb.Document(**asdict(doc))]
    ids = account.put_many(replace(one, id=str(n)) for n, one in enumerate(copies))
    assert [one.owner for one in everybody.get(ids)] == [ANA] * len(copies)
    for assigned in (
        replace(doc, owner=GUEST),
        snipdb.Document("new", ["text"], owner=doc.owner),
        replace(doc, owner=of_ben.owner),
        replace(doc, owner=doc.owner._replace(id="ben")),
        replace(doc, owner=doc.owner._make(BEN)),  # as copy.replace does
    ):
        with pytest.raises(snipdb.PutManyError, match="the record names"):
            account.put_many([assigned])
    everybody.put_many([replace(doc, id="kept")])
    assert guest.get("kept")


def test_a_global_id_is_refused_for_another_owner(notes: Any) -> None:
    guest = notes.for_owner(GUEST)
    guest.put("diet", "Is a vegetarian.")
    with pytest.raises(snipdb.PutManyError, match="another id"):
        notes.for_owner(ANA).put_many(guest.list())
    notes.for_owner(ANA).put_many(replace(doc, id=f"ana-{doc.id}") for doc in guest.list())
    assert notes.get("ana-diet").owner == ANA


def test_revisions_do_not_decide_on_the_owner(notes: Any) -> None:
    notes.batch([{"op": "put", "id": owner.id, "text": "text", "owner": owner} for owner in (GUEST, BEN)])
    doc, of_ben = notes.get(["guest", "ben"])
    assert doc.revision == of_ben.revision
    with pytest.raises(snipdb.PutManyError, match="the record names"):
        notes.for_owner(ANA).put_many([replace(doc, owner=of_ben.owner)])
    copies = [replace(doc, revision=0), replace(doc, updated_at=None)]
    ids = notes.for_owner(ANA).put_many(replace(one, id=str(n)) for n, one in enumerate(copies))
    assert [one.owner for one in notes.get(ids)] == [ANA, ANA]


def test_a_write_by_filter_that_fails_halfway_says_so(notes: Any) -> None:
    fill(notes, 1000)
    notes.put("last", "chat", metadata={"full": "x" * (2**20 - 36)})  # the patch makes it too large
    with pytest.raises(snipdb.Error, match="1000 documents were updated") as failed:
        notes.update_many(updated_since=datetime(2000, 1, 1, tzinfo=UTC), metadata={"more": "x" * 100})
    assert failed.value.outcome == "unknown"


def test_a_document_without_its_texts_is_not_put(notes: Any) -> None:
    notes.put("a", "text", vectors=[1, 0])
    for doc in (notes.update("a", {"title": "New"}), *notes.list(texts=False), *notes.get(["a"], texts=False)):
        for one in (doc, replace(doc, id="b"), copy.deepcopy(doc), snipdb.Document(**asdict(doc))):
            with pytest.raises(ValueError, match="without its texts"):
                notes.put_many([one])
        with pytest.raises(ValueError, match="without its texts"):
            notes.put(doc.id, doc.texts)
    assert [(one.texts, one.vectors) for one in notes.list(vectors=True)] == [(["text"], [[1, 0]])]
    notes.put_many([replace(doc, texts=[])])
    notes.put_many(notes.list(texts=False))  # now the document has no texts to lose
    assert notes.get("a").texts == []


def test_a_copy_that_would_lose_its_vectors_is_refused(db: Any) -> None:
    guest = db.collection(f"owners-{uuid4()}", ids="per_owner", embedder="", owner=GUEST)
    guest.put("all", "text", vectors=[1, 0])
    guest.put("some", ["text", "more"], vectors=[[1, 0], None])
    guest.put("none", "text")
    originals = [doc.vectors for doc in guest.list(vectors=True)]
    guest.put_many(guest.list())
    ben = guest.for_owner(BEN)
    ben.put_many(guest.list(vectors=True))
    db.collection(f"embedded-{uuid4()}", embedder="local").put_many(guest.list())
    mirror = db.collection(f"mirror-{uuid4()}", embedder="", owner=GUEST)
    mirror.put_many([{"id": "all", "text": "older", "vectors": [0, 1]}, ("some", ["text", "more"])])
    for target in (guest.for_owner(ANA), ben, mirror, db.collection(f"other-{uuid4()}", embedder="")):
        with pytest.raises(snipdb.PutManyError, match="vectors=True") as caught:
            target.put_many(guest.list())
        assert [error.id for error in caught.value.errors] == ["all", "some"]
    assert [doc.id for doc in guest.for_owner(ANA).list()] == ["none"]
    for notes in (guest, ben):
        assert [doc.vectors for doc in notes.list(vectors=True)] == originals


def test_mistaken_calls_say_what_to_do(notes: Any) -> None:
    fill(notes, 1)
    for time in (START.date(), timedelta(days=90)):
        with pytest.raises(TypeError, match="created_before is a datetime"):
            notes.count(created_before=time)
    with pytest.raises(ValueError, match="not both"):
        notes.delete([0], created_before=START)
    with pytest.raises(ValueError, match="metadata"):
        notes.update(0, {"done": True})
