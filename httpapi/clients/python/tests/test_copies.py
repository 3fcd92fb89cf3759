"""The times of documents that are read and put again, with real nodes."""

import json
import pickle
from copy import deepcopy
from dataclasses import asdict, make_dataclass, replace
from datetime import UTC, datetime
from typing import Any
from uuid import uuid4

import httpx
import pytest

import snipdb

TIMES = {
    "created_at": "2020-01-01T00:00:00.000Z",
    "renewed_at": "2021-01-01T00:00:00.000Z",
    "saved_at": "2022-01-01T00:00:00.000Z",
}
READS = {
    "list": lambda notes: [*notes.list()],
    "get": lambda notes: [notes.get("n1")],
    "ids": lambda notes: notes.get(["n1"]),
    "changes": lambda notes: [change.document for change in notes.changes() if change.document],
    "deepcopy": lambda notes: [deepcopy(notes.get("n1"))],
    "asdict": lambda notes: [snipdb.Document(**asdict(notes.get("n1")))],
    "mapping": lambda notes: [as_arguments(notes.get("n1"))],
    "json": lambda notes: [through_json(notes.get("n1"))],
}


@pytest.fixture
def source(db: Any) -> Any:
    notes = db.collection(f"source-{uuid4()}")
    notes.put_many([{"id": "n1", "snippets": [{"content": "text"}], **TIMES}])
    return notes


def as_arguments(doc: snipdb.Document) -> dict[str, Any]:
    """Convert a Document to the arguments of put, like a program that doesn't know about original_times."""
    fields = asdict(doc)
    fields["text"] = fields.pop("texts")
    return {name: value for name, value in fields.items() if name not in ("embedded", "revision", "updated_at")}


def through_json(doc: snipdb.Document) -> snipdb.Document:
    return snipdb.Document(**json.loads(json.dumps(asdict(doc), default=datetime.isoformat)))


def times_in(notes: Any, endpoints: list[str]) -> dict[str, str]:
    url = f"{endpoints[0]}/v1/collections/{notes.info().name}/export?consistency=linearizable&with_saved_at=true"
    return {name: time for name, time in httpx.get(url, trust_env=False).json().items() if name in TIMES}


@pytest.mark.parametrize("read", READS.values(), ids=READS)
def test_a_copy_keeps_its_times(db: Any, source: Any, endpoints: list[str], read: Any) -> None:
    target = db.collection(f"target-{uuid4()}", owner=("user", "ana"))
    target.put_many(read(source))
    assert times_in(target, endpoints) == TIMES

    source.append("n1", "more")
    target.put_many(read(source))
    assert times_in(target, endpoints) == times_in(source, endpoints)


@pytest.mark.parametrize("protocol", range(2, pickle.HIGHEST_PROTOCOL + 1))
def test_older_pickles_load(monkeypatch: pytest.MonkeyPatch, protocol: int) -> None:
    doc = snipdb.Document("n1", ["text"], original_times=TIMES)
    saved = pickle.dumps(doc, protocol)
    assert pickle.loads(saved).original_times == TIMES  # noqa: S301

    fields = {name: value for name, value in asdict(doc).items() if name != "original_times"}
    older = make_dataclass("Document", fields, slots=True)
    older.__module__ = snipdb.Document.__module__
    with monkeypatch.context() as patch:
        patch.setattr(f"{older.__module__}.Document", older)
        saved_by_older = pickle.dumps(older(**fields), protocol)
    assert pickle.loads(saved_by_older) == doc  # noqa: S301
    assert pickle.loads(saved_by_older).original_times is None  # noqa: S301


def test_recall_lists_copies_by_their_times(source: Any) -> None:
    source.put("older", "text", created_at=datetime(2019, 1, 1, tzinfo=UTC))
    assert [fact.saved_at.year for fact in source.recall(by_saved=True)] == [2022, 2019]
    between = datetime(2021, 6, 1, tzinfo=UTC)
    assert [fact.id for fact in source.recall(saved_since=between)] == ["n1"]
    assert [fact.id for fact in source.recall(saved_before=between)] == ["older"]


def test_an_edit_is_saved_now(source: Any, endpoints: list[str]) -> None:
    source.put_many([replace(source.get("n1"), title="edited")])
    assert times_in(source, endpoints)["saved_at"] > TIMES["saved_at"]

    source.put_many([replace(source.get("n1"), texts=["new"], created_at=None)])
    assert times_in(source, endpoints)["renewed_at"] > TIMES["saved_at"]


def test_the_owner_of_a_document_from_json_is_refused(endpoints: list[str]) -> None:
    with snipdb.Client(endpoints) as db:
        ben = db.collection(f"json-{uuid4()}", owner=("user", "ben"), ids="per_owner")
        ben.put("n1", "text")
        (doc,) = ben.list()
        saved = through_json(doc)
        ana = ben.for_owner(("user", "ana"))
        with pytest.raises(snipdb.PutManyError, match="remove its owner"):
            ana.put_many([saved])
        ana.put_many([replace(saved, owner=None)])
        assert [copy.text for copy in ana.list()] == ["text"]
