"""An agent's memory, with real nodes."""

import pickle
from typing import Any
from uuid import uuid4

import pytest

import snipdb


def test_a_fact_changes(db: Any) -> None:
    name = f"facts-{uuid4()}"
    memory, other = (db.collection(name, owner=("user", id), ids="per_owner", embedder="local") for id in "ab")
    assert memory.recall() == []
    old = memory.remember("Priya lives in Leeds.", tags="home", metadata={"n": 1})
    other.remember("Priya lives in Leeds.")
    assert [fact.id for fact in memory.remember("Priya lives in Leeds no more.").similar] == [old.id]
    new = memory.remember("Priya lives in Leeds no more.", replaces=old.id)
    assert (new.replaced, new.inherited) == ([old.id], {"n": 1, "tags": ["home"]})
    with pytest.raises(snipdb.Error, match="revision_mismatch"):
        memory.remember("She moved to York.", replaces=[old.id])
    last = memory.remember("She moved to Bristol.", replaces=[new.id])

    [found] = memory.recall("Where does Priya live?", tags="home", where={"n": 1})
    assert (found.text, found.owner, found.replaced_by) == ("She moved to Bristol.", ("user", "a"), None)
    first = memory.recall(history=True, limit=2)
    rest = memory.recall(history=True, cursor=first.next_cursor)
    assert (first.more, rest.more) == (True, False)
    assert {fact.id: fact.replaced_by for fact in first + rest} == {old.id: new.id, new.id: last.id, last.id: None}

    assert memory.forget([]).forgotten == []
    assert other.forget(last.id).not_found == [last.id]
    assert memory.forget(last.id).former_versions == 2
    assert (memory.count(), other.count()) == (0, 1)


def test_a_permanent_fact_returns(db: Any) -> None:
    memory = db.collection(f"facts-{uuid4()}", owner=("user", "ben"), ids="per_owner", embedder="local")
    home = memory.remember("Ben lives in Lyon.")
    trip = memory.remember("Ben is in Rome.", days=7, replaces=home.id)
    assert (home.returning, trip.returning, trip.to_dict()["returning"]) == ([], [home.id], [home.id])
    assert pickle.loads(pickle.dumps(trip)).returning == [home.id]  # noqa: S301  # the test has made the pickle
    [fact] = pickle.loads(pickle.dumps(memory.recall()))  # noqa: S301
    assert fact.will_return == [(home.id, "Ben lives in Lyon.")]
    assert fact.to_dict()["will_return"] == [{"id": home.id, "text": "Ben lives in Lyon."}]
    later = memory.remember("Ben is in Rome no more.", days=1)
    assert [similar.will_return[0].id for similar in later.similar if similar.id == trip.id] == [home.id]
    with pytest.raises(snipdb.Error, match="days"):
        memory.remember("Ben is in Milan.", replaces=trip.id, keep_permanent=True)
    assert memory.recall(ids=[home.id], history=True)[0].returns_at == trip.expires_at
    assert memory.forget(trip.id, dry_run=True).kept == [home.id]
    assert memory.forget([trip.id, later.id]).kept == [home.id]
    assert [(fact.id, fact.will_return) for fact in memory.recall()] == [(home.id, [])]
