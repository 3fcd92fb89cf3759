"""Documents that are larger than a log entry, with real nodes."""

from collections.abc import Callable
from typing import Any
from uuid import uuid4

import httpx
import pytest

import snipdb
from snipdb._interrupt import BlockingClient

TEXTS = [letter * 900_000 for letter in "abcd"]
OWNER = ("agent", "a1")
OLD = ["old", "version"]
ROOM_FOR_TWO = {"bytes": 2_000_000}

Write = Callable[[Any, list[str]], object]
WRITES: dict[str, Write] = {
    "put": lambda notes, texts: notes.put("n1", texts),
    "put_many": lambda notes, texts: notes.put_many([("n1", texts)]),
    "update": lambda notes, texts: notes.update("n1", lambda _: {"text": texts}),
}
each_write = pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)


class Proxy:
    """Stands between the client and the nodes. With a `limit`, it refuses large writes as a small node does."""

    def __init__(self) -> None:
        self.limit: int | None = None
        self.is_nginx = False
        """Its refusal has no problem details."""
        self.requests: list[httpx.Request] = []
        self.before: Callable[[httpx.Request], object] = lambda _: None

    def refusal(self, request: httpx.Request) -> httpx.Response | None:
        self.requests.append(request)
        self.before(request)
        if self.limit is None or len(request.content) <= self.limit:
            return None
        if self.is_nginx:
            return httpx.Response(413, html="<html>Too Large</html>")
        problem = {"code": "document_too_large", "detail": "raise --memory-limit", "outcome": "not_applied"}
        return httpx.Response(413, json=problem)


@pytest.fixture
def proxy(monkeypatch: pytest.MonkeyPatch) -> Proxy:
    proxy, send, send_async = Proxy(), BlockingClient.send, httpx.AsyncClient.send

    def through(self: BlockingClient, request: httpx.Request, **options: Any) -> httpx.Response:
        is_probe = request.url.path == "/readyz"
        return (None if is_probe else proxy.refusal(request)) or send(self, request, **options)

    async def through_async(self: httpx.AsyncClient, request: httpx.Request, *, stream: bool) -> httpx.Response:
        return proxy.refusal(request) or await send_async(self, request, stream=stream)

    monkeypatch.setattr(BlockingClient, "send", through)
    monkeypatch.setattr(httpx.AsyncClient, "send", through_async)
    return proxy


@pytest.fixture
def everybody(db: Any) -> Any:
    return db.collection(f"large-{uuid4()}", ids="per_owner")


@pytest.fixture
def mine(everybody: Any) -> Any:
    """Return an owner's collection that has the old version of n1."""
    notes = everybody.for_owner(OWNER)
    notes.put("n1", OLD)
    return notes


@each_write
def test_whole_or_refused(everybody: Any, mine: Any, proxy: Proxy, write: Write) -> None:
    everybody.configure(quota=ROOM_FOR_TWO)
    with pytest.raises(snipdb.Error) as caught:
        write(mine, TEXTS)
    assert (caught.value.code, caught.value.outcome) == ("quota_exceeded", "not_applied")
    assert mine.get("n1").texts == OLD

    everybody.configure(quota={})
    write(mine, TEXTS)
    assert mine.get("n1").texts == TEXTS
    assert not any(request.url.path.endswith("/snippets") for request in proxy.requests)


def test_conditions_and_time(mine: Any, proxy: Proxy) -> None:
    for texts, least, most in ((OLD, 9, 10), (TEXTS, 19, 20), (4 * TEXTS, 59, 60)):
        with pytest.raises(snipdb.Error, match="already_exists"):
            mine.put("n1", texts, new=True)
        assert least <= int(proxy.requests[-1].headers["x-snipdb-timeout"].removesuffix("ms")) / 1000 <= most


def test_a_later_version_stays(mine: Any) -> None:
    mine.put_many([("n1", TEXTS), ("n1", "later")])
    assert mine.get("n1").texts == ["later"]


@each_write
@pytest.mark.parametrize("texts", [TEXTS[:2], TEXTS], ids=["a line of an import", "a put of its own"])
@pytest.mark.parametrize("limit", ["client_max_body_size", "--memory-limit"])
def test_a_document_that_is_too_large_is_refused_whole(
    mine: Any, proxy: Proxy, write: Write, texts: list[str], limit: str
) -> None:
    proxy.limit, proxy.is_nginx = 1 << 20, limit == "client_max_body_size"
    proxy.requests.clear()
    with pytest.raises(snipdb.Error, match=limit) as caught:
        write(mine, texts)
    assert (caught.value.status, caught.value.outcome) == (413, "not_applied")
    assert sum(request.method != "GET" for request in proxy.requests) == 1
    assert mine.get("n1").texts == OLD


def test_lines_that_a_proxy_refuses(mine: Any, proxy: Proxy) -> None:
    proxy.limit, proxy.is_nginx = 600_000, True
    with pytest.raises(snipdb.PutManyError) as caught:
        mine.put_many([("n1", ["t" * 400_000] * 2), ("n1", "later"), ("n2", TEXTS), ("n3", "small")])
    assert [(error.id, error.code) for error in caught.value.errors] == [(id, "body_too_large") for id in ("n1", "n2")]
    assert [(doc.id, doc.texts) for doc in mine.list()] == [("n1", ["later"]), ("n3", ["small"])]


def test_a_refusal_after_a_lost_response_is_in_doubt(mine: Any, proxy: Proxy) -> None:
    """One node stores the document, and the next one has a lower limit."""

    def lose(request: httpx.Request) -> None:
        proxy.limit, proxy.before = 2 << 20, lambda _: None
        with httpx.Client(trust_env=False) as direct:
            direct.send(request).raise_for_status()
        raise httpx.ReadError("the connection was lost")

    proxy.before = lose
    with pytest.raises(snipdb.Error) as caught:
        mine.put("n1", TEXTS)
    assert (caught.value.code, caught.value.outcome) == ("document_too_large", "unknown")
    assert mine.get("n1", consistency="linearizable").texts == TEXTS


@each_write
def test_a_failed_read_before_a_write(db: Any, monkeypatch: pytest.MonkeyPatch, proxy: Proxy, write: Write) -> None:
    monkeypatch.setattr(proxy, "refusal", lambda _: httpx.Response(400, html="<html>Bad Request</html>"))
    with pytest.raises(snipdb.Error) as failure:
        write(db.collection("unopened", ids="per_owner"), OLD)
    assert failure.value.outcome == "not_applied"
