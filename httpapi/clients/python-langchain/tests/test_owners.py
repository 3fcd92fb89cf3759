"""A collection with ids per owner, in which several owners use the same ids."""

import asyncio
from typing import Any

import pytest
import snipdb
from langchain_core.documents import Document
from langchain_core.embeddings import DeterministicFakeEmbedding
from langchain_core.indexing import index
from langchain_core.messages import HumanMessage

from langchain_snipdb import SnipdbByteStore, SnipdbChatMessageHistory, SnipdbRecordManager, SnipdbVectorStore

IDA, BEN = ("user", "ida"), ("user", "ben")
EMBEDDING = DeterministicFakeEmbedding(size=4)


def collection(db: snipdb.Client, name: str, owner: tuple[str, str] | None, **settings: Any) -> snipdb.Collection:
    everybody = db.collection(name, ids="per_owner", **settings)
    return everybody.for_owner(owner) if owner else everybody


def test_vector_store(db: snipdb.Client, name: str) -> None:
    ida, ben, everybody = (SnipdbVectorStore(collection(db, name, owner), EMBEDDING) for owner in (IDA, BEN, None))
    ida.add_texts(["tea"], ids=["drink"])
    ben.add_texts(["coffee"], ids=["drink"])
    assert [doc.page_content for doc in ida.get_by_ids(["drink"]) + ida.similarity_search("coffee")] == ["tea", "tea"]
    assert len(everybody.similarity_search("tea")) == 2
    ida.delete(["drink"])
    assert [doc.page_content for doc in everybody.get_by_ids(["drink"])] == ["coffee"]
    everybody.add_texts(["water"])
    asyncio.run(everybody.adelete())
    assert everybody.collection.count() == 0


def test_none_does_not_mean_everybody(db: snipdb.Client, name: str) -> None:
    store = SnipdbVectorStore(db.collection(name), EMBEDDING)
    store.add_texts(["tea"])
    for call in (
        lambda: store.similarity_search("tea", owners=None),
        lambda: store.similarity_search("tea", ids=None),
        lambda: store.add_texts(["coffee"], owner=None),
        lambda: store.delete(owner=None),
        lambda: store.delete(None),
        lambda: asyncio.run(store.adelete(None)),
    ):
        with pytest.raises(TypeError, match=r"owner|ids"):
            call()
    assert [doc.page_content for doc in store.similarity_search("tea", filter=None)] == ["tea"]


@pytest.mark.parametrize("owners", [[None], [IDA, BEN]])
def test_indexing(db: snipdb.Client, name: str, owners: list[tuple[str, str] | None]) -> None:
    pages = [Document("one"), Document("two")]
    for owner in owners:
        store = SnipdbVectorStore(collection(db, name, owner), EMBEDDING)
        records = SnipdbRecordManager("pages", collection(db, f"{name}-records", owner))
        records.create_schema()
        assert index(pages, records, store, cleanup="full", key_encoder="sha256")["num_added"] == 2
        result = index(pages[:1], records, store, cleanup="full", key_encoder="sha256")
        assert (result["num_skipped"], result["num_deleted"], len(records.list_keys())) == (1, 1, 1)
    assert db.collection(name).count() == len(owners)


def test_byte_store(db: snipdb.Client, name: str) -> None:
    ida, ben, ownerless = (SnipdbByteStore(collection(db, name, owner)) for owner in (IDA, BEN, None))
    ida.collection.put("key", [])  # as with Ida's token, and a collection that was opened without an owner
    assert ownerless.mget(["key"]) == [None]
    for store, value in ((ida, b"ida"), (ben, b"ben"), (ownerless, b"none")):
        store.mset([("key", value)])
    ben.mdelete(["key"])
    assert [store.mget(["key"]) for store in (ida, ben, ownerless)] == [[b"ida"], [None], [b"none"]]


@pytest.mark.parametrize("owner", [None, IDA])
def test_refused_turn_is_removed(db: snipdb.Client, name: str, owner: tuple[str, str] | None) -> None:
    chats = collection(db, name, owner, quota={"documents": 2})
    history = SnipdbChatMessageHistory("main", chats)
    history.add_user_message("one")
    with pytest.raises(snipdb.PutManyError, match="quota_exceeded"):
        history.add_messages([HumanMessage("two"), HumanMessage("three")])
    assert ([message.content for message in history.messages], chats.count()) == (["one"], 1)
