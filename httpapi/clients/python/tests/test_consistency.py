"""The level of reads."""

from typing import Any
from uuid import uuid4

import httpx
import pytest

import snipdb
from snipdb._http import Connections

SESSION = {"consistency": "session", "min_index": "7", "cluster_id": "c1"}


def recorded(**options: Any) -> tuple[snipdb.Collection, list[dict[str, str]]]:
    """Return a collection of a mock node, and the list that gets the consistency parameters of its reads."""
    reads = []

    def answer(request: httpx.Request) -> httpx.Response:
        if request.method == "GET":
            reads.append({name: value for name, value in request.url.params.items() if name in SESSION})
        headers = {"X-Snipdb-Index": "7", "X-Snipdb-Cluster": "c1"}
        return httpx.Response(202, headers=headers, json={"id": "n1", "revision": 7, "items": []})

    db = snipdb.Client("http://n1:8001", **options)
    db._http = Connections(transport=httpx.MockTransport(answer), verify=False)
    return db.collection("notes"), reads


@pytest.mark.parametrize(
    ("options", "named", "after_a_write"),
    [
        ({}, None, {"consistency": "linearizable", "cluster_id": "c1"}),
        ({}, "session", SESSION),
        ({"consistency": "session"}, None, SESSION),
        ({"consistency": "session"}, "linearizable", {"consistency": "linearizable"}),
        ({"consistency": "local"}, None, {"consistency": "local", "cluster_id": "c1"}),
    ],
)
def test_a_read_names_its_level(options: dict[str, str], named: Any, after_a_write: dict[str, str]) -> None:
    notes, reads = recorded(**options)
    notes.get("n1", consistency=named)
    notes.put("n1", "text")
    notes.get("n1", consistency=named)
    assert reads == [{"consistency": after_a_write["consistency"]}, after_a_write]


def test_the_reads_within_a_write_are_never_local() -> None:
    notes, reads = recorded(consistency="local")
    notes.update("n1", lambda _: {"title": "new"})
    notes.put("n1", "text", split=True, wait="embedded")
    assert {read["consistency"] for read in reads} == {"linearizable"}


def test_an_unknown_level_is_refused() -> None:
    with pytest.raises(ValueError, match="linearizable"):
        recorded(consistency="strong")


def test_every_node_shows_an_acknowledged_write(endpoints: list[str]) -> None:
    name = f"turns-{uuid4()}"
    with snipdb.Client(endpoints) as writer, snipdb.Client(endpoints) as other:
        for turn in range(10):
            for reader, level in ((other, None), (writer, "session")):
                revision = writer.collection(name).put("n1", f"turn {turn} at {level}").revision
                notes: Any = reader.collection(name)
                assert notes.get("n1", consistency=level).revision == revision
