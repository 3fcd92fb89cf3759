"""The times of documents that are read and put again, with real nodes."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import asdict, replace
from datetime import datetime, timezone
from typing import Any
from uuid import uuid4

import httpx
import pytest

import snipdb
from snipdb._http import Connections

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
}


@pytest.fixture
def source(db: Any) -> Any:
    notes = db.collection(f"source-{uuid4()}")
    notes.put_many([{"id": "n1", "snippets": [{"content": "text"}], **TIMES}])
    return notes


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


def test_the_pickled_state_of_an_older_client() -> None:
    doc = snipdb.Document("n1")
    del doc.original_times
    assert replace(deepcopy(doc), id="n2").original_times is None


def test_recall_lists_copies_by_their_times(source: Any) -> None:
    source.put("older", "text", created_at=datetime(2019, 1, 1, tzinfo=timezone.utc))
    assert [fact.saved_at.year for fact in source.recall(by_saved=True)] == [2022, 2019]
    between = datetime(2021, 6, 1, tzinfo=timezone.utc)
    assert [fact.id for fact in source.recall(saved_since=between)] == ["n1"]
    assert [fact.id for fact in source.recall(saved_before=between)] == ["older"]


def test_an_edit_is_saved_now(source: Any, endpoints: list[str]) -> None:
    source.put_many([replace(source.get("n1"), title="edited")])
    assert times_in(source, endpoints)["saved_at"] > TIMES["saved_at"]

    source.put_many([replace(source.get("n1"), texts=["new"], created_at=None)])
    assert times_in(source, endpoints)["renewed_at"] > TIMES["saved_at"]


def test_a_copy_to_an_older_cluster(source: Any, endpoints: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    send = Connections.send
    refused = []

    def older(self: Connections, request: httpx.Request, *, stream: bool) -> httpx.Response:
        if "with_saved_at" not in request.url.params:
            return send(self, request, stream=stream)
        refused.append(request)
        return httpx.Response(400, json={"code": "invalid_parameter", "detail": "unknown parameter"})

    monkeypatch.setattr(Connections, "send", older)
    with snipdb.Client(endpoints) as db:
        target = db.collection(f"target-{uuid4()}")
        with pytest.warns(RuntimeWarning, match="too old"):
            target.put_many([source.get("n1")] * 2)
        assert times_in(target, endpoints) == {"created_at": TIMES["created_at"]}
    assert len(refused) == 1


def test_a_failed_probe_is_not_cached(source: Any, endpoints: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    doc = source.get("n1")
    requests = []

    def down(_: Connections, request: httpx.Request, **__: object) -> httpx.Response:
        requests.append(request)
        return httpx.Response(500, json={"code": "internal", "detail": "down"})

    monkeypatch.setattr(Connections, "send", down)
    with snipdb.Client(endpoints, timeout=1) as db:
        for _ in range(2):
            with pytest.raises(snipdb.Error) as failure:
                db.collection("target").put_many([doc])
            assert failure.value.outcome == "not_applied"
    assert {request.method for request in requests} == {"GET"}
