import asyncio
import random
from collections.abc import AsyncIterator
from itertools import chain
from typing import Annotated, Any, TypedDict
from unittest.mock import Mock

import httpx
import pytest
import snipdb
from langchain_core.messages import AIMessage
from langgraph.channels.delta import DeltaChannel
from langgraph.checkpoint.base import BaseCheckpointSaver, empty_checkpoint
from langgraph.checkpoint.conformance import checkpointer_test, validate
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.types import Command, interrupt

from langgraph_snipdb import SnipdbSaver

THREAD: Any = {"configurable": {"thread_id": "t1", "checkpoint_ns": ""}}


def save(saver: SnipdbSaver, config: Any = THREAD, **values: Any) -> Any:
    """Save a state after the one that the config names."""
    checkpoint = empty_checkpoint()
    checkpoint["channel_values"] = values
    checkpoint["channel_versions"] = dict.fromkeys(values, 1)
    return saver.put(config, checkpoint, {"source": "loop", "run_id": "r1"}, checkpoint["channel_versions"])


def values(saver: SnipdbSaver, config: Any = THREAD) -> Any:
    found = saver.get(config)
    return found and found["channel_values"]


@pytest.mark.parametrize(("owner", "ids"), [(None, "global"), (("user", "ida"), "global"), (None, "per_owner")])
def test_conformance(db: snipdb.Client, name: str, owner: tuple[str, str] | None, ids: Any) -> None:
    """LangGraph's own suite."""
    if ids == "per_owner":
        SnipdbSaver(db.collection(name, ids=ids))

    @checkpointer_test(name="SnipdbSaver")
    async def saver() -> AsyncIterator[SnipdbSaver]:
        yield SnipdbSaver(db.collection(name, owner=owner)) if owner else SnipdbSaver(db, name)

    report = asyncio.run(validate(saver))
    assert {name: result.failures for name, result in report.results.items() if not result.passed} == {}


def test_states_are_not_embedded(db: snipdb.Client, endpoints: list[str], name: str) -> None:
    """They are bytes. The nodes of this test embed new collections by default."""
    SnipdbSaver(db, name)
    settings = httpx.get(f"{endpoints[0]}/v1/collections/{name}?consistency=linearizable").json()
    assert settings["analyzer"] == "none"
    assert "embedder" not in settings


def test_graph_goes_on_elsewhere(db: snipdb.Client, endpoints: list[str], name: str) -> None:
    """A run that waits for an answer is continued by another process, through another node."""

    def ask(state: MessagesState) -> dict[str, Any]:
        del state
        return {"messages": [("user", interrupt("Who are you?"))]}

    builder = StateGraph(MessagesState).add_node("ask", ask)
    builder.add_edge(START, "ask").add_edge("ask", END)
    first = builder.compile(checkpointer=SnipdbSaver(db, name))
    for i, endpoint in enumerate(endpoints):
        config: Any = {"configurable": {"thread_id": f"t{i}"}}
        assert first.invoke({"messages": [AIMessage("Hello")]}, config)["__interrupt__"][0].value == "Who are you?"
        with snipdb.Client(endpoint) as client:
            other = builder.compile(checkpointer=SnipdbSaver(client, name))
            found = asyncio.run(other.ainvoke(Command(resume="Ana"), config))
            assert [message.content for message in found["messages"]] == ["Hello", "Ana"]
        assert [state.next for state in first.get_state_history(config)] == [(), ("ask",), (START,)]


def test_large_states(db: snipdb.Client, name: str) -> None:
    saver = SnipdbSaver(db, name)
    large = random.Random(1).randbytes(1_600_000)  # they can't be compressed
    config = save(saver, large=large, small=1)
    saver.put_writes(config, [("large", large[::-1]), ("small", 2)], "task")
    found = saver.get_tuple(THREAD)
    assert found
    assert found.checkpoint["channel_values"] == {"large": large, "small": 1}
    assert found.pending_writes == [("task", "large", large[::-1]), ("task", "small", 2)]

    saver.copy_thread("t1", "t2")
    copy = saver.get_tuple({"configurable": {"thread_id": "t2"}})
    assert copy
    assert copy.checkpoint == found.checkpoint
    assert copy.pending_writes == found.pending_writes

    saver.delete_for_runs(["r1"])
    assert db.collection(name).count() == 0


def test_failure_while_saving(db: snipdb.Client, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    saver = SnipdbSaver(db, name)
    config = save(saver, state="old")

    def fail(*_: object, **__: object) -> None:
        raise ConnectionError

    monkeypatch.setattr(saver._docs, "batch", fail)  # after the parts of the value
    with pytest.raises(ConnectionError):
        save(saver, config, state=random.Random(1).randbytes(1_600_000))
    assert db.collection(name).count() == 4
    assert values(saver) == {"state": "old"}
    monkeypatch.undo()
    save(saver, config, state="new")
    assert values(saver) == {"state": "new"}
    saver.delete_thread("t1")
    assert db.collection(name).count() == 0


def test_writes_before_their_checkpoint(db: snipdb.Client, name: str) -> None:
    saver = SnipdbSaver(db, name)
    old = save(saver, state="old")
    checkpoint = empty_checkpoint()
    config: Any = {"configurable": {**old["configurable"], "checkpoint_id": checkpoint["id"]}}
    saver.put_writes(config, [("a", 1)], "task-2", "~2")
    assert values(saver) == {"state": "old"}
    assert saver.get_tuple(config) is None
    assert len(list(saver.list(THREAD))) == 1
    for _ in range(2):  # the second time it replaces itself
        saver.put(old, checkpoint, {"source": "loop"}, {})
        saver.put_writes(config, [("b", 2)], "task-1", "~3")
        saver.put_writes(config, [("a", "again")], "task-2", "~2")
        found = saver.get_tuple(THREAD)
        assert found
        assert found.config == config
        assert found.parent_config == old
        assert found.pending_writes == [("task-2", "a", 1), ("task-1", "b", 2)]


def test_latest_state_is_one_request(db: snipdb.Client, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    saver = SnipdbSaver(db, name)
    for i in range(3):
        saver.put_writes(save(saver, state=i), [("a", i)], "task")
    with monkeypatch.context() as patch:
        send = Mock(side_effect=db._send)
        patch.setattr(db, "_send", send)
        assert values(saver) == {"state": 2}
    assert send.call_count == 1


def test_filters(db: snipdb.Client, name: str) -> None:
    saver = SnipdbSaver(db, name)
    metadata: Any = {"source": "loop", "long": "x" * 2000, "a.b": 1, "list": [1, 2], "nothing": None}
    for step in range(3):
        saver.put(THREAD, empty_checkpoint(), metadata | {"step": step}, {})
    for key, value in metadata.items():
        assert len(list(saver.list(THREAD, filter={key: value}))) == 3
        assert [found.metadata["step"] for found in saver.list(None, filter={key: value, "step": 1})] == [1]
        assert len(list(saver.list(THREAD, filter={key: value}, limit=2))) == 2
        assert not list(saver.list(THREAD, filter={key: "other"}))


def test_prune_keeps_what_is_needed(db: snipdb.Client, name: str) -> None:
    saver = SnipdbSaver(db, name)
    config = save(saver, delta="unneeded")
    config = snapshot = save(saver, config, delta="snapshot")
    for _ in range(2):
        checkpoint = empty_checkpoint()
        config = saver.put(config, checkpoint, {"counters_since_delta_snapshot": {"delta": (1, 1)}}, {})
        saver.put_writes(config, [("delta", "more")], "task")
    before = saver.get_delta_channel_history(config=config, channels=["delta"])
    saver.prune(["t1"])
    assert saver.get_delta_channel_history(config=config, channels=["delta"]) == before
    assert [found.config for found in saver.list(THREAD)][-1] == snapshot
    with pytest.raises(ValueError, match="strategy"):
        saver.prune(["t1"], strategy="all")


class State(TypedDict, total=False):
    lines: Annotated[list[str], DeltaChannel(lambda old, writes: [*old, *chain(*writes)], snapshot_frequency=25)]
    manual: str


def noting(saver: BaseCheckpointSaver[Any]) -> Any:
    return StateGraph(State).add_node("n", lambda _: {"lines": ["Noted."]}).set_entry_point("n").compile(saver)


def test_turn_costs_what_it_changes(db: snipdb.Client, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    saver = SnipdbSaver(db, name)
    graph, reference = noting(saver), noting(InMemorySaver())
    manual = random.Random(1).randbytes(100_000).hex()
    for one in (graph, reference):
        one.invoke({"manual": manual}, THREAD)
    send = Mock(side_effect=db._send)
    monkeypatch.setattr(db, "_send", send)
    for turn in range(15):
        send.reset_mock()
        assert graph.invoke({"lines": [str(turn)]}, THREAD) == reference.invoke({"lines": [str(turn)]}, THREAD)
        assert send.call_count < 20
        assert sum(len(call.args[0].body or b"") for call in send.call_args_list) < 20_000

    def fork(one: Any) -> Any:
        return one.invoke({"lines": ["fork"]}, list(one.get_state_history(THREAD))[30].config)

    state = fork(graph)
    assert state == fork(reference)
    saver.prune(["t1"])
    assert graph.get_state(THREAD).values == state


def test_blobs_go_with_their_last_checkpoint(db: snipdb.Client, name: str) -> None:
    saver = SnipdbSaver(db, name)
    config = THREAD
    for changed in "abc":
        config = save(saver, config, kept="k" * 5000, changed=changed * 5000)
    assert db.collection(name).count() == 3 + 1 + 3
    assert [found.checkpoint["channel_values"]["changed"][0] for found in saver.list(THREAD)] == ["c", "b", "a"]
    saver.prune(["t1"])
    assert db.collection(name).count() == 1 + 2
    assert values(saver) == {"kept": "k" * 5000, "changed": "c" * 5000}


def test_owners(db: snipdb.Client, name: str) -> None:
    ida, ole = (SnipdbSaver(db.collection(name, owner=("user", user))) for user in ("ida", "ole"))
    save(ida, state="i" * 5000)
    assert values(ole) is None
    save(ole, state="ole")
    assert (len(list(ole.list(None))), list(SnipdbSaver(db, name).list(None))) == (1, [])
    with pytest.raises(TypeError, match="thread_id can't be None"):
        ole.list({"configurable": {"thread_id": None}})
    ole.delete_thread("t1")
    assert values(ida) == {"state": "i" * 5000}
    asynchronous: Any = snipdb.AsyncClient("n1")
    with pytest.raises(TypeError, match=r"snipdb\.Client"):
        SnipdbSaver(asynchronous)


def test_ids_per_owner(db: snipdb.Client, name: str) -> None:
    """Without an owner, each thread is an owner. Large values are in documents of their own."""
    docs = db.collection(name, ids="per_owner")
    savers = [SnipdbSaver(one) for one in (docs, docs.for_owner(("user", "ida")), docs.for_owner(("user", "ben")))]
    states = [random.Random(seed).randbytes(5000) for seed in range(3)]
    for saver, state in zip(savers, states, strict=True):
        save(saver, save(saver, large=state[::-1]), large=state)
        saver.prune(["t1"])
    assert [values(saver) for saver in savers] == [{"large": state} for state in states]
    assert db.collection(name).count() == 3 * 2


def test_a_turn_of_a_long_chat_takes_few_requests(
    db: snipdb.Client, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    builder = StateGraph(MessagesState).add_node("a", lambda _: {"messages": [("ai", "Yes.")]}).set_entry_point("a")
    graph: Any = builder.compile(checkpointer=SnipdbSaver(db, name))
    graph.invoke({"messages": [("user", f"Question {i}") for i in range(100)]}, THREAD)
    sent = Mock()
    send = httpx.HTTPTransport.handle_request
    monkeypatch.setattr(httpx.HTTPTransport, "handle_request", lambda *given: sent() and send(*given))
    for _ in range(10):
        graph.invoke({"messages": [("user", "And now?")]}, THREAD)
    assert 70 <= sent.call_count <= 90
    assert len(graph.get_state(THREAD).values["messages"]) == 121


def test_writes_of_two_processes_before_their_checkpoint_are_kept(db: snipdb.Client, name: str) -> None:
    saver = SnipdbSaver(db, name)
    checkpoint = empty_checkpoint()
    config: Any = {"configurable": THREAD["configurable"] | {"checkpoint_id": checkpoint["id"]}}
    saver.put_writes(config, [("a", 1)], "first")
    docs = db.collection(name)
    (doc,) = docs.list()
    docs.append(doc.id, saver._to_text("t1", ("second", "", [(0, "a", 2)])))
    saver.put(THREAD, checkpoint, {}, {})
    found = saver.get_tuple(config)
    assert found
    assert found.pending_writes == [("first", "a", 1), ("second", "a", 2)]
