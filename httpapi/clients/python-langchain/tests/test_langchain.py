import json
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest
import snipdb
from langchain_core.documents import Document
from langchain_core.embeddings import DeterministicFakeEmbedding
from langchain_core.indexing import IndexingResult, index
from langchain_core.messages import AIMessage, HumanMessage, SystemMessage, ToolMessage
from langchain_core.structured_query import Comparator, Comparison, Operation, Operator, StructuredQuery
from langchain_core.tools import StructuredTool
from langchain_core.utils.function_calling import convert_to_openai_tool
from langchain_core.vectorstores import InMemoryVectorStore

from langchain_snipdb import (
    SnipdbByteStore,
    SnipdbChatMessageHistory,
    SnipdbRecordManager,
    SnipdbTranslator,
    SnipdbVectorStore,
)


def test_embedder_of_the_nodes(db: snipdb.Client, name: str) -> None:
    store = SnipdbVectorStore.from_texts(
        ["red apples", "green pears"], None, [{"n": 1}, {"n": 2}], collection=db.collection(name, embedder="local")
    )
    assert [doc.page_content for doc in store.similarity_search("apples", k=1)] == ["red apples"]
    assert [doc.page_content for doc in store.similarity_search("apples", filter={"n": 2})] == ["green pears"]
    best, score = store.similarity_search_with_relevance_scores("red apples", k=1)[0]
    assert best.metadata == {"n": 1}
    assert 0.9 < score <= 1
    retriever = store.as_retriever(search_type="mmr", search_kwargs={"k": 2})
    assert len(retriever.invoke("apples")) == 2
    with pytest.raises(TypeError, match="not where"):
        store.delete(where={"n": 2})
    assert len(store.similarity_search("apples")) == 2
    store.delete()
    assert store.similarity_search("apples") == []


@pytest.mark.parametrize("scope", [{}, {"owner": {"type": "user", "id": "ida"}}])
def test_token_that_only_reads(tmp_path: Path, scope: dict[str, Any]) -> None:
    root = "r" * 40
    (tmp_path / "token").write_text(root)
    with snipdb.local(flags=[f"--root-token-file={tmp_path / 'token'}"]) as node:
        (url,) = node.endpoints
        created = httpx.post(
            f"{url}/v1/tokens", json={"role": "read", **scope}, headers={"Authorization": f"Bearer {root}"}
        )
        for token in (root, created.json()["token"]):
            pages, chats, values, records = (
                snipdb.Client(url, token).collection(name, owner=("user", "ida"), embedder="") for name in "pcvr"
            )
            store, history = SnipdbVectorStore(pages), SnipdbChatMessageHistory("main", chats)
            cache, manager = SnipdbByteStore(values), SnipdbRecordManager("n", records)
            manager.create_schema()
            if token == root:
                store.add_texts(["red apples"])
                history.add_user_message("Hello")
                cache.mset([("k", b"v")])
            assert (len(store.similarity_search("apples")), len(history.messages), cache.mget(["k"])) == (1, 1, [b"v"])


def test_indexing(db: snipdb.Client, name: str) -> None:
    store = SnipdbVectorStore(db.collection(name, embedder="local"))
    records = SnipdbRecordManager("pages", db.collection(f"{name}-records"))
    records.create_schema()

    def run(*texts: str) -> IndexingResult:
        pages = [Document(page_content=text, metadata={"source": text[0]}) for text in texts]
        return index(pages, records, store, cleanup="full", source_id_key="source", key_encoder="sha256")

    assert run("a", "b") == {"num_added": 2, "num_updated": 0, "num_skipped": 0, "num_deleted": 0}
    assert run("a", "b") == {"num_added": 0, "num_updated": 0, "num_skipped": 2, "num_deleted": 0}
    assert run("a", "c") == {"num_added": 1, "num_updated": 0, "num_skipped": 1, "num_deleted": 1}
    assert {doc.text for doc in store.collection.list()} == {"a", "c"}


def test_record_manager(db: snipdb.Client, name: str) -> None:
    one, other = (SnipdbRecordManager(namespace, db.collection(name)) for namespace in ("one", "other"))
    one.create_schema()
    other.create_schema()
    one.update(["a", "b"], group_ids=["x", None])
    other.update(["a"])
    between = one.get_time()
    one.update(["b", "c"], group_ids=["y", "y"], time_at_least=between)
    one.create_schema()  # changes nothing
    assert one.exists(["a", "d", "c"]) == [True, False, True]
    assert one.list_keys() == ["a", "b", "c"]
    assert one.list_keys(before=between) == ["a"]
    assert one.list_keys(after=between) == ["b", "c"]
    assert one.list_keys(group_ids=["y"], limit=1) == ["b"]
    assert one.list_keys(group_ids=[]) == []  # the indexing API deletes what it lists
    one.delete_keys(["a", "b"])
    assert (one.list_keys(), other.list_keys()) == (["c"], ["a"])
    assert one.get_time() < one.get_time()
    with pytest.raises(ValueError, match="not yet"):
        one.update(["a"], time_at_least=between + 1000)
    with pytest.raises(ValueError, match="1 keys and 2 groups"):
        one.update(["a"], group_ids=["x", "y"])


async def test_chat_history(db: snipdb.Client, name: str) -> None:
    history = SnipdbChatMessageHistory("s1", db.collection(name))
    other = SnipdbChatMessageHistory("s2", db.collection(name))
    assert history.messages == []
    messages = [
        SystemMessage("Be brief."),
        HumanMessage([{"type": "text", "text": "What is this?"}, {"type": "image_url", "image_url": "data:x"}]),
        AIMessage("", tool_calls=[{"name": "look", "args": {"n": 1}, "id": "1", "type": "tool_call"}]),
        ToolMessage("long " * 500_000, tool_call_id="1"),
        AIMessage("A penguin.\n\nAt the pole."),
    ]
    history.add_messages(messages[:3])
    await history.aadd_messages(messages[3:])
    other.add_user_message("Hello")
    assert history.messages == await history.aget_messages() == messages
    assert [hit.text for hit in db.collection(name).search("penguin")] == ["A penguin.\n\nAt the pole."]
    history.clear()
    assert (len(history.messages), len(other.messages)) == (0, 1)


def test_turn_is_stored_whole(db: snipdb.Client, name: str) -> None:
    history = SnipdbChatMessageHistory("s1", db.collection(name))
    deep = json.loads("[" * 20 + "]" * 20)
    turns = [
        [AIMessage("Wait.", tool_calls=[{"name": "f", "args": {"a": a}, "id": "1"}]), ToolMessage("", tool_call_id="1")]
        for a in ("long " * 20_000, deep)
    ]
    for turn in turns:
        history.add_messages(turn)
    assert history.messages == turns[0] + turns[1]
    history.collection.delete(list(history.collection.list())[-1].id)  # as if the program had ended before this write
    assert history.messages == turns[0]


def test_owners(db: snipdb.Client, name: str) -> None:
    def of(user: str, suffix: str) -> snipdb.Collection:
        return db.collection(name + suffix, owner=("user", user))

    for user in ("ida", "ole"):
        history, records = SnipdbChatMessageHistory("main", of(user, "")), SnipdbRecordManager("n", of(user, "-r"))
        values = SnipdbByteStore(of(user, "-b"))
        records.create_schema()
        assert (history.messages, records.list_keys(), values.mget(["k"])) == ([], [], [None])
        history.add_user_message(user)
        SnipdbChatMessageHistory("other", of(user, "")).clear()
        records.update(["k"])
        values.mset([("k", user.encode())])
        assert (history.messages, records.list_keys(), records.exists(["k"])) == ([HumanMessage(user)], ["k"], [True])
        assert (values.mget(["k"]), list(values.yield_keys())) == ([user.encode()], ["k"])
    assert db.collection(name).delete(owner=("user", "ida")) == 1


def test_owners_value_under_its_key(db: snipdb.Client, name: str) -> None:
    docs = db.collection(name, owner=("user", "ida"))
    docs.put("k", "b2xk")
    values = SnipdbByteStore(docs)
    assert values.mget(["k"]) == [b"old"]
    values.mset([("k", b"new")])
    assert (values.mget(["k"]), list(values.yield_keys())) == ([b"new"], ["k"])
    values.mdelete(["k"])
    assert docs.count() == 0


def test_asynchronous_collection_is_refused() -> None:
    collection: Any = snipdb.AsyncClient("n1").collection("notes")
    for make in (
        SnipdbVectorStore,
        SnipdbByteStore,
        partial(SnipdbRecordManager, "n"),
        partial(SnipdbChatMessageHistory, "s"),
    ):
        with pytest.raises(TypeError, match=r"snipdb\.Client"):
            make(collection)


def test_blank_page(db: snipdb.Client, name: str) -> None:
    store = SnipdbVectorStore(db.collection(name), DeterministicFakeEmbedding(size=8))
    pages = [Document(text, id=str(n), metadata={"page": n}) for n, text in enumerate(["one", "", "two"])]
    assert store.get_by_ids(store.add_documents(pages)) == pages
    assert store.similarity_search("two", k=1) == pages[2:]


@pytest.mark.parametrize("options", [{}, {"fetch_k": 6, "lambda_mult": 0.1}, {"fetch_k": 40, "lambda_mult": 0.8}])
def test_mmr_as_in_langchains_own_store(db: snipdb.Client, name: str, options: dict[str, Any]) -> None:
    embedding = DeterministicFakeEmbedding(size=8)
    texts = [str(n) for n in range(50)]
    ours = SnipdbVectorStore.from_texts(texts, embedding, ids=texts, collection=db.collection(name))
    theirs = InMemoryVectorStore.from_texts(texts, embedding, ids=texts)
    assert ours.max_marginal_relevance_search("q", **options) == theirs.max_marginal_relevance_search("q", **options)


@pytest.mark.parametrize(
    ("where", "ids"),
    [
        (Comparison(Comparator.GT, "at", {"date": "2025-06-01", "type": "date"}), "b"),
        (Comparison(Comparator.LT, "at", {"datetime": "2025-06-01T00:00:00", "type": "datetime"}), "a"),
        (Comparison(Comparator.LIKE, "by", "ann"), "a"),
        (Comparison(Comparator.LIKE, "by", "%le"), "b"),
        (Comparison(Comparator.CONTAIN, "tags", "x"), "ab"),
        (Comparison(Comparator.NIN, "by", "Ole"), "a"),
        (Operation(Operator.NOT, [Comparison(Comparator.EQ, "by", "Ole")]), "a"),
        (Operation(Operator.OR, [Comparison(Comparator.IN, "by", [by]) for by in ("Ole", "Hanna")]), "ab"),
        (None, "ab"),
    ],
)
def test_self_query(db: snipdb.Client, name: str, where: Any, ids: str) -> None:
    store = SnipdbVectorStore(db.collection(name))
    about = [
        {"by": by, "at": f"{year}-01-01T00:00:00Z", "tags": ["x"]} for by, year in (("Hanna", 2025), ("Ole", 2026))
    ]
    store.add_texts(["crane", "crane"], about, ids=["a", "b"])
    query, options = SnipdbTranslator().visit_structured_query(StructuredQuery("crane", where))
    assert {doc.id for doc in store.similarity_search(query, **options)} == set(ids)


@pytest.mark.parametrize("metric", ["cosine", "dot", "euclidean"])
async def test_relevance_for_every_metric(db: snipdb.Client, name: str, metric: str) -> None:
    embedding = DeterministicFakeEmbedding(size=64)
    store = SnipdbVectorStore.from_texts(["a", "b"], embedding, collection=db.collection(name, metric=metric))
    (_, same), (_, other) = await store.asimilarity_search_with_relevance_scores("a")
    assert 0 <= other < 0.5 < same == pytest.approx(1)
    assert [doc.page_content for doc in store.similarity_search("a", score_threshold=0.8)] == ["a"]


def test_unrelated_query_passes_no_threshold(db: snipdb.Client, name: str) -> None:
    store = SnipdbVectorStore.from_texts(["red apples"], None, collection=db.collection(name, embedder="local"))
    retriever = store.as_retriever(search_type="similarity_score_threshold", search_kwargs={"score_threshold": 0.8})
    assert (len(retriever.invoke("red apples")), retriever.invoke("giraffe")) == (1, [])
    assert store.similarity_search("giraffe", score_threshold=0.8) == []


def test_a_question_has_no_operators(db: snipdb.Client, name: str) -> None:
    store = SnipdbVectorStore(db.collection(name, embedder="local"))
    store.add_texts(["Trains to Lisbon"])
    for search_type in ("similarity", "mmr"):
        assert len(store.search("trains -Lisbon +urgent", search_type)) == 1
    assert len(store.similarity_search_with_relevance_scores("trains -Lisbon")) == 1
    assert store.similarity_search("trains -Lisbon", syntax="operators", mode="text") == []


@pytest.mark.parametrize("call", ["search", "recall", "delete", "count", "count_by", "update_many"])
def test_a_call_of_the_client_becomes_a_tool(db: snipdb.Client, name: str, call: str) -> None:
    tool = StructuredTool.from_function(getattr(db.collection(name), call))
    assert "where" in convert_to_openai_tool(tool)["function"]["parameters"]["properties"]
