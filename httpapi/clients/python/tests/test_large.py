"""Documents that are larger than a log entry, with real nodes."""

from __future__ import annotations

import asyncio
import json
import warnings
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from typing import Any
from uuid import uuid4

import httpx
import pytest

import snipdb
from snipdb._http import AsyncConnections, Connections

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
    """Stands between the client and the nodes. With a `limit`, it refuses large writes as an older release does."""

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
        return httpx.Response(413, json={"code": "document_too_large", "detail": "too large", "outcome": "not_applied"})


@pytest.fixture
def proxy(monkeypatch: pytest.MonkeyPatch) -> Proxy:
    proxy, send, send_async = Proxy(), Connections.send, AsyncConnections.send

    def through(self: Connections, request: httpx.Request, *, stream: bool) -> httpx.Response:
        return proxy.refusal(request) or send(self, request, stream=stream)

    async def through_async(self: AsyncConnections, request: httpx.Request, *, stream: bool) -> httpx.Response:
        return proxy.refusal(request) or await send_async(self, request, stream=stream)

    monkeypatch.setattr(Connections, "send", through)
    monkeypatch.setattr(AsyncConnections, "send", through_async)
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
def test_in_parts(mine: Any, proxy: Proxy, write: Write) -> None:
    proxy.limit = 2 << 20
    with warnings.catch_warnings(record=True) as shown:
        warnings.simplefilter("default")
        write(mine, TEXTS[::-1])
        write(mine, TEXTS)
    assert len([warning for warning in shown if "written in parts" in str(warning.message)]) == 1
    assert mine.get("n1").texts == TEXTS

    with warnings.catch_warnings():
        warnings.filterwarnings("error", "snipdb: a document is too large")
        with pytest.raises(RuntimeWarning):
            write(mine, TEXTS[::-1])
    assert mine.get("n1").texts == TEXTS


@each_write
@pytest.mark.parametrize("text", ["t" * 1000, "\n" * 900 + "t"], ids=["plain", "escaped"])
@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_parts_fit_the_default_limit_of_nginx(mine: Any, proxy: Proxy, write: Write, text: str) -> None:
    proxy.limit = 1 << 20
    texts = [f"{i} {text}" for i in range(2500)]
    write(mine, texts)
    assert mine.get("n1").texts == texts


@each_write
@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_a_document_that_only_nginx_finds_large(everybody: Any, mine: Any, proxy: Proxy, write: Write) -> None:
    proxy.limit, proxy.is_nginx = 1 << 20, True
    everybody.configure(quota={"bytes": 1_000_000})
    with pytest.raises(snipdb.Error, match="the earlier parts were undone"):
        write(mine, TEXTS[:2])
    assert mine.get("n1").texts == OLD

    everybody.configure(quota={})
    write(mine, TEXTS[:2])
    assert mine.get("n1").texts == TEXTS[:2]


@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_lines_that_a_proxy_refuses(mine: Any, proxy: Proxy) -> None:
    proxy.limit, proxy.is_nginx = 600_000, True
    with pytest.raises(snipdb.PutManyError) as caught:
        mine.put_many([("n1", ["t" * 400_000] * 2), ("n1", "later"), ("n2", TEXTS[:2])])
    assert [(error.id, error.code) for error in caught.value.errors] == [("n2", "body_too_large")]
    assert mine.get("n1").texts == ["later"]


def exported(notes: Any, endpoints: list[str]) -> bytes:
    url = f"{endpoints[0]}/v1/collections/{notes.info().name}/export?consistency=linearizable&with_saved_at=true"
    return httpx.get(url, trust_env=False).raise_for_status().content


@each_write
@pytest.mark.parametrize("old", [OLD, ["o" * 700_000] * 2], ids=["short", "long"])
@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_a_refused_part(
    *, everybody: Any, mine: Any, proxy: Proxy, endpoints: list[str], write: Write, old: list[str]
) -> None:
    mine.put("n1", old, title="Old", metadata={"n": 2**64 - 1}, vectors=[[1, 0], [0, 1]])
    everybody.configure(quota=ROOM_FOR_TWO)
    before = exported(mine, endpoints)
    proxy.limit = 1 << 20
    with pytest.raises(snipdb.Error, match="the earlier parts were undone") as caught:
        write(mine, TEXTS)
    assert (caught.value.code, caught.value.outcome) == ("quota_exceeded", "not_applied")
    assert exported(mine, endpoints) == before


@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_parts_keep_the_times_of_a_former_version(
    everybody: Any, mine: Any, proxy: Proxy, endpoints: list[str]
) -> None:
    proxy.limit, proxy.is_nginx = 1 << 20, True
    line = {
        "id": "n1",
        "metadata": {"_snipdb_replaced_text": {"expires_ms": 32472144000000, "own_expires_ms": 0}},
        "created_at": "2020-01-01T00:00:00.000Z",
        "saved_at": "2021-01-01T00:00:00.000Z",
        "expires_at": "2999-01-01T00:00:00.000Z",
        "snippets": [{"content": text} for text in TEXTS[2:]],
    }

    def changed() -> set[str]:
        stored = json.loads(exported(mine, endpoints))
        return {name for name in line if stored.get(name) != line[name]}

    mine.delete("n1")
    for year in (2021, 2021, 2022):  # a copy, the same again, and a newer export
        line["saved_at"] = f"{year}-01-01T00:00:00.000Z"
        mine.put_many([line])
        assert not changed()

    everybody.configure(quota=ROOM_FOR_TWO)
    with pytest.raises(snipdb.Error, match="undone"):
        mine.put("n1", TEXTS)
    assert not changed()

    # A former version that gets a new text must lose the expiry that it inherited from its successor.
    for saved_at in (line["saved_at"], "2023-01-01T00:00:00.000Z"):
        mine.delete("n1")
        mine.put_many([line, line | {"saved_at": saved_at, "snippets": [{"content": text} for text in TEXTS[:2]]}])
        assert changed() == {"snippets", "saved_at", "expires_at"}


@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_parts_over_an_original_are_saved_now(mine: Any, proxy: Proxy, endpoints: list[str]) -> None:
    proxy.limit = 1 << 20
    mine.put("n1", TEXTS, created_at=mine.get("n1").updated_at + timedelta(milliseconds=1))
    assert "saved_at" in [*json.loads(exported(mine, endpoints))]


@pytest.mark.parametrize("own_ms", [0, 40_000_000_000_000])
@pytest.mark.parametrize("split", [False, True])
@pytest.mark.parametrize("count", [1, 2], ids=["new text", "same text"])
@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_parts_give_the_expiry_of_one_put(mine: Any, proxy: Proxy, own_ms: int, count: int, *, split: bool) -> None:
    texts = [f"The {word} is here. " * 17_000 for word in ("cat", "dog")]
    expires_at = datetime(2999, 1, 1, tzinfo=timezone.utc)
    mark = {"_snipdb_replaced_text": {"expires_ms": 32472144000000, "own_expires_ms": own_ms}}
    for id in ("whole", "parts"):
        mine.put(id, texts[:count], metadata=mark, expires_at=expires_at, split=split)
    want = mine.put("whole", texts, expires_at=expires_at, split=split).expires_at
    proxy.limit = 400_000
    assert mine.put("parts", texts, expires_at=expires_at, split=split).expires_at == want
    assert mine.get("parts").expires_at == want


@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_a_refused_part_of_a_new_document(everybody: Any, mine: Any, proxy: Proxy) -> None:
    proxy.limit = 2 << 20
    everybody.configure(quota=ROOM_FOR_TWO)
    with pytest.raises(snipdb.Error, match="undone"):
        mine.put("n2", TEXTS)
    assert mine.get("n2") is None


@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_no_parts_above_the_quota(everybody: Any, mine: Any, proxy: Proxy) -> None:
    mine.put("n1", TEXTS)
    everybody.configure(quota=ROOM_FOR_TWO)
    proxy.limit = 1 << 20
    with pytest.raises(snipdb.QuotaError, match="above its quota"):
        mine.put("n1", TEXTS[1:])
    assert mine.get("n1").texts == TEXTS
    mine.put("n1", TEXTS[2:])


@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_a_write_before_the_first_part_is_put_back(
    everybody: Any, mine: Any, proxy: Proxy, endpoints: list[str]
) -> None:
    def interfere(request: httpx.Request) -> None:
        if request.method == "PUT" and "if-match" in request.headers:
            proxy.before = lambda _: None
            with snipdb.Client(endpoints) as other:
                other.collection(name, owner=OWNER).put("n1", "theirs")

    name = mine.info().name
    everybody.configure(quota=ROOM_FOR_TWO)
    proxy.limit, proxy.before = 2 << 20, interfere
    with pytest.raises(snipdb.Error, match="undone"):
        mine.put("n1", TEXTS)
    assert mine.get("n1").texts == ["theirs"]


@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_an_update_is_not_repeated_with_its_own_beginning(mine: Any, proxy: Proxy, endpoints: list[str]) -> None:
    def interfere(request: httpx.Request) -> None:
        if request.url.path.endswith("/snippets"):
            proxy.before = lambda _: None
            with snipdb.Client(endpoints) as other:
                other.collection(name, owner=OWNER).append("n1", "theirs")

    name = mine.info().name
    proxy.limit, proxy.before = 2 << 20, interfere
    with pytest.raises(snipdb.Error, match=r"revision_mismatch: .*only the beginning"):
        mine.update("n1", lambda doc: {"text": [*doc.texts, *TEXTS]})


@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_no_parts_after_a_lost_response(mine: Any, proxy: Proxy) -> None:
    """One node stores the document, and the next one has a lower limit."""

    def lose(request: httpx.Request) -> None:
        proxy.limit, proxy.before = 2 << 20, lambda _: None
        with httpx.Client(trust_env=False) as direct:
            direct.send(request).raise_for_status()
        raise httpx.ReadError("the connection was lost")

    proxy.before = lose
    with pytest.raises(snipdb.Error) as caught:
        mine.put("n1", TEXTS)
    assert (caught.value.code, caught.value.outcome) == ("idempotency_key_reused", "unknown")
    assert mine.get("n1", consistency="linearizable").texts == TEXTS


@each_write
def test_a_failed_read_before_a_write(db: Any, monkeypatch: pytest.MonkeyPatch, proxy: Proxy, write: Write) -> None:
    monkeypatch.setattr(proxy, "refusal", lambda _: httpx.Response(400, html="<html>Bad Request</html>"))
    with pytest.raises(snipdb.Error) as failure:
        write(db.collection("unopened", ids="per_owner"), OLD)
    assert failure.value.outcome == "not_applied"


PARAGRAPHS = [f"The {word} is here. " * 200 for word in ("cat", "dog", "fox")]
ONE_PARAGRAPH = 5000


@pytest.fixture
def small_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("snipdb._parts.PART_BYTES", ONE_PARAGRAPH)


def is_part(request: httpx.Request) -> bool:
    return request.method in ("PUT", "POST") and "if-match" in request.headers


def send_directly(request: httpx.Request) -> None:
    with httpx.Client(trust_env=False, verify=False) as direct:
        direct.send(request).raise_for_status()


@pytest.mark.parametrize("split", [False, True])
@pytest.mark.usefixtures("small_parts")
@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_patches_between_parts(db: Any, proxy: Proxy, *, split: bool) -> None:
    """Another program changes the title before each append, and the embedder stores vectors."""
    seen: set[bytes] = set()

    def tag(request: httpx.Request) -> None:
        if request.url.path.endswith("/snippets") and request.content not in seen:
            seen.add(request.content)
            url = str(request.url).replace("/snippets", "")
            send_directly(httpx.Request("PATCH", f"{url}&wait=embedded", json={"title": f"tag {len(seen)}"}))

    notes = db.collection(f"large-{uuid4()}", owner=OWNER, embedder="local")
    want = notes.put("whole", PARAGRAPHS, split=split).texts
    proxy.limit, proxy.before = ONE_PARAGRAPH, tag
    assert notes.put("n1", PARAGRAPHS, split=split, wait="embedded").embedded
    assert (notes.get("n1").title, notes.get("n1").texts) == ("tag 2", want)

    seen.clear()
    with pytest.raises(snipdb.Error, match="undone"):  # the old version is restored in parts too
        notes.put("n1", [*PARAGRAPHS[1:], TEXTS[0]], split=split)
    assert notes.get("n1").texts == want


@pytest.mark.parametrize("part", [1, 2])
@pytest.mark.parametrize("applied", [False, True])
@pytest.mark.parametrize("split", [False, True])
@pytest.mark.usefixtures("small_parts")
@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_an_interrupt_puts_the_old_version_back(
    mine: Any, proxy: Proxy, part: int, *, applied: bool, split: bool
) -> None:
    def interrupt(request: httpx.Request) -> None:
        if is_part(request) and sum(map(is_part, proxy.requests)) == part:
            if applied:
                send_directly(request)
            raise KeyboardInterrupt

    proxy.limit, proxy.before = ONE_PARAGRAPH, interrupt
    with pytest.raises(KeyboardInterrupt):
        mine.put("n1", PARAGRAPHS, split=split)
    assert mine.get("n1", consistency="linearizable").texts == OLD


@pytest.mark.usefixtures("small_parts")
@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_repeated_cancellations_wait_for_the_undo(endpoints: list[str], proxy: Proxy) -> None:
    async def cancel() -> None:
        async with snipdb.AsyncClient(endpoints) as db:
            notes = db.collection(f"large-{uuid4()}")
            await notes.put("n1", OLD)
            task = asyncio.create_task(notes.put("n1", PARAGRAPHS))
            proxy.limit = ONE_PARAGRAPH
            proxy.before = lambda _: sum(map(is_part, proxy.requests)) >= 2 and task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            assert [doc.texts for doc in await notes.get(["n1"], consistency="linearizable")] == [OLD]

    asyncio.run(cancel())


@pytest.mark.usefixtures("small_parts")
@pytest.mark.filterwarnings("ignore:.*written in parts")
def test_an_undo_keeps_another_writers_text(mine: Any, proxy: Proxy) -> None:
    def overwrite(request: httpx.Request) -> None:
        if request.url.path.endswith("/snippets"):
            send_directly(httpx.Request("PUT", str(request.url).replace("/snippets", ""), json={"content": "theirs"}))
            raise MemoryError

    proxy.limit, proxy.before = ONE_PARAGRAPH, overwrite
    with pytest.warns(RuntimeWarning, match="undoing that has failed"), pytest.raises(MemoryError):
        mine.put("n1", PARAGRAPHS)
    assert mine.get("n1").texts == ["theirs"]
