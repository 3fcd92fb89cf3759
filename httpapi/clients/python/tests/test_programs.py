"""What ordinary programs do to a client: fork, pickle, share collections, and run behind proxies."""

import asyncio
import copy
import json
import logging
import multiprocessing
import pickle
import ssl
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any
from uuid import UUID, uuid4

import httpx
import pytest

import snipdb
from snipdb._http import Connections


class Recorder(ThreadingHTTPServer):
    """Answers every request with a count of 1, and records it with the port that it came from."""

    def __init__(self) -> None:
        requests = self.requests = list[tuple[int, str, Any]]()

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self) -> None:
                requests.append((self.client_address[1], self.path, self.headers))
                body = b'{"documents": 1, "exact": true}'
                self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"


@pytest.fixture
def recorder() -> Iterator[Recorder]:
    server = Recorder()
    Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
    yield server
    server.shutdown()
    server.socket.close()


def test_forked_child_has_connections_and_locks_of_its_own(recorder: Recorder) -> None:
    with snipdb.Client(recorder.url) as db:
        notes = db.collection("notes")
        notes.count()
        child = multiprocessing.get_context("fork").Process(target=notes.count, daemon=True)
        with db._cluster.nodes._lock.get():  # as if another thread were in a call
            child.start()
        child.join(30)
        assert child.exitcode == 0
        notes.count()
    before, of_child, after = (port for port, _, _ in recorder.requests)
    assert before == after != of_child


def test_pickle(endpoints: list[str]) -> None:
    notes = snipdb.Client(endpoints).collection(f"notes-{uuid4()}", owner=("agent", "a1"))
    with pytest.raises(snipdb.PutManyError) as caught:
        notes.put_many([("n1", "text"), ("n2", "")])
    copied, error, asynchronous = pickle.loads(  # noqa: S301
        pickle.dumps((notes, caught.value, snipdb.AsyncClient(endpoints)))
    )
    assert copied.get("n1").owner == copy.deepcopy(notes).owner == ("agent", "a1")
    assert (repr(error), error.errors[0].id) == (repr(caught.value), "n2")
    assert asyncio.run(asynchronous.collection(notes.name).count(consistency="linearizable")) == 1


def test_proxy_variables(recorder: Recorder, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", recorder.url)
    monkeypatch.setenv("no_proxy", "")
    snipdb.Client("http://node.invalid:8001").collection("notes").count()
    snipdb.Client(recorder.url).collection("notes").count()  # loopback is reached directly
    paths = [path.partition("?")[0] for _, path, _ in recorder.requests]
    assert paths == ["http://node.invalid:8001/v1/collections/notes/count", "/v1/collections/notes/count"]


def test_headers_and_repr(recorder: Recorder) -> None:
    db = snipdb.Client(recorder.url, "secret", headers={"X-Tenant": "harbour", "User-Agent": "crane"})
    notes = db.collection("notes", owner=("agent", 7))
    notes.count()
    headers = recorder.requests[0][2]
    assert (headers["X-Tenant"], headers.get_all("User-Agent")) == ("harbour", ["crane"])
    assert repr(notes) == f"snipdb.Client(['{recorder.url}']).collection('notes', owner=('agent', '7'))"
    with pytest.raises(ValueError, match="sets the header idempotency-key itself"):
        snipdb.Client(recorder.url, headers={"Idempotency-Key": "k"})


def test_untrusted_certificate_is_tried_once_at_each_node(caplog: pytest.LogCaptureFixture) -> None:
    def refuse(_: httpx.Request) -> httpx.Response:
        cause = ssl.SSLCertVerificationError()
        cause.reason = "CERTIFICATE_VERIFY_FAILED"
        raise httpx.ConnectError("certificate verify failed") from cause

    db = snipdb.Client(["http://n1:8001", "http://n2:8001"])
    db._http = Connections(transport=httpx.MockTransport(refuse), verify=False)
    with caplog.at_level(logging.INFO, "snipdb"), pytest.raises(snipdb.Error, match="SSL_CERT_FILE") as caught:
        db.collection("notes").put("n1", "text")
    assert (caught.value.attempts, caught.value.outcome) == (2, "not_applied")
    assert "retrying PUT /v1/collections/notes/docs/n1" in caplog.text


def test_opening_keeps_the_embedder(db: Any) -> None:
    name = f"notes-{uuid4()}"
    db.collection(name).put("n1", "text")
    assert db.collection(name, embedder="local").open().embedder == "local"  # it had none
    for other in ("", "another"):
        with pytest.raises(snipdb.Error, match="would change that for all programs") as caught:
            db.collection(name, embedder=other).put("n2", "text")
        assert (caught.value.code, caught.value.outcome) == ("collection_conflict", "not_applied")
    assert db.collection(name).open(embedder="").embedder == "local"
    db.collection(name, embedder="").create()
    assert db.collection(name).info().embedder == ""


def test_collections(db: Any) -> None:
    name = f"notes-{uuid4()}"
    notes = db.collection(name, analyzer="english", alpha=0.7)
    with pytest.raises(snipdb.Error, match="not_found"):
        notes.configure(approximate=True)
    notes.put_many({"text": "text", "metadata": {"lang": lang}} for lang in ("de", "en", "en"))
    assert notes.count_by("lang") == [("en", 2), ("de", 1)]
    info = notes.configure(approximate=True)
    assert (info.name, info.analyzer, info.alpha, info.approximate, info.documents) == (name, "english", 0.7, True, 3)
    assert name in [one.name for one in db.collections()]
    assert notes.reindex("german").analyzer == "german"
    assert notes.reembed("local").embedder == "local"
    with pytest.raises(ValueError, match="all owners"):
        db.collection(name, owner=("agent", "a1")).drop()
    assert (notes.drop(), notes.drop()) == (True, False)
    notes.put("n1", "text")
    assert notes.info().analyzer == "german"


def test_reembed_passes_on_its_options(db: Any) -> None:
    notes = db.collection(f"notes-{uuid4()}", embedder="local")
    notes.put("n1", "text")
    assert notes.reembed(drop_first=True).embedder == "local"
    for option, action in (("cancel", "cancelled"), ("confirm", "confirmed")):
        with pytest.raises(snipdb.Error, match=f"could be {action}"):
            notes.reembed(**{option: True})
    with pytest.raises(snipdb.Error, match="can't be combined"):
        notes.reembed(cancel=True, drop_first=True)


def test_a_cancelled_change_leaves_the_old_embedder() -> None:
    class Cancelled(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            time = "2026-01-01T00:00:00Z"
            body = json.dumps({"name": "notes", "embedder": "old", "created_at": time, "updated_at": time})
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body.encode())

        def do_POST(self) -> None:
            self.do_GET()

    with ThreadingHTTPServer(("127.0.0.1", 0), Cancelled) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            with snipdb.Client(f"http://127.0.0.1:{server.server_port}") as db:
                notes = db.collection("notes", embedder="new")
                notes.reembed(cancel=True)
                info = notes.open()
                assert info is not None
                assert info.embedder == "old"
        finally:
            server.shutdown()


def test_numbers_and_uuids_as_ids(notes: Any) -> None:
    id = UUID(int=7)
    notes.put(7, "seven", owner=("user", id))
    assert notes.put_many([(id, "uuid"), {"id": 8.0, "text": "eight"}]) == [str(id), "8"]
    assert notes.get(7).owner == ("user", str(id))
    assert [doc.text for doc in notes.get([id, 8])] == ["uuid", "eight"]
    assert notes.update(8, lambda _: {"metadata": {"of": id}}).metadata == {"of": str(id)}
    assert notes.count({"of": {"$in": {id}}}) == 1
    with pytest.raises(ValueError, match=r"where\.of is nan"):
        notes.delete(where={"of": float("nan")})
    assert notes.delete(7) == 1


def test_files_and_split(notes: Any, tmp_path: Path) -> None:
    text = "# Manual\n\n" + "The crane was tested. " * 500
    stored = notes.put("split", text, split=True)
    notes.append("split", text, split=True)
    assert len(notes.get("split").texts) == 2 * len(stored.texts) > 2
    (tmp_path / "manual.md").write_text(text)
    result = notes.put_file(tmp_path / "manual.md", owner=("agent", "a1"), id_prefix="a1/")
    assert (result.documents, notes.get(result.ids)[0].owner) == (1, ("agent", "a1"))
    assert result.ids[0].startswith("a1/manual")
    rows = b'{"key": "r1", "words": "one"}\n{"key": broken}\n'
    with pytest.raises(snipdb.PutManyError, match="1 documents were refused"):
        notes.put_file(rows, name="rows.jsonl", id_field="key", text_fields=["words"])
    assert notes.get("r1").text == "one"


def test_a_shorter_file(notes: Any) -> None:
    short = b"id,text\nr1,one\n"
    notes.put_file(short + b"r2,two\nr3,three\n", name="rows.csv")
    kept = notes.put_file(short, name="rows.csv")
    assert (kept.stale, kept.deleted, notes.count()) == (2, 0, 3)
    synced = notes.put_file(short, name="rows.csv", sync=True)
    assert (synced.stale, synced.deleted, notes.count()) == (0, 2, 1)


def test_options_of_searches(notes: Any) -> None:
    for year in (2020, 2021, 2022):
        notes.put(year, "We receive cranes.", created_at=datetime(year, 6, 1, tzinfo=UTC))
    notes.put("other", "Barges leave early.")
    assert notes.search("cranes", recency=timedelta(days=30))[0].id == "2022"
    assert notes.search("cranes", around=("2021-01-01T00:00:00Z", "2021-12-31T00:00:00Z"))[0].id == "2021"
    hits = notes.search("recieve", partial=True)
    assert (hits.corrections, hits.missing_shards) == ([("recieve", "receive")], [])
    assert notes.search("recieve", typos=False) == []
    weak = notes.search("cranes giraffe zebra")[0].relevance
    assert weak < 0.5 < notes.search("barges leave")[0].relevance
    assert notes.search("cranes giraffe zebra", min_relevance=0.5) == []
    notes.put("chat", ["Ana: I like ships.", "Bo: I like ships, ships!", "Ana: Do you?"])
    hits = notes.search("Which ships did Ana like in 2021?")
    assert (hits[0].index, hits.speakers, hits.around[0].year) == (0, ["Ana"], 2021)
    hits = notes.search("Which ships did Ana like in 2021?", understand=False)
    assert (hits.speakers, hits.around) == ([], None)
    # A date outweighs a better match only for a turn or a fact.
    notes.put(2021, "User: We receive cranes.", created_at=datetime(2021, 6, 1, tzinfo=UTC))
    assert notes.recall("cranes or barges in 2021")[0].id == "2021"
    assert notes.recall("cranes or barges in 2021", understand=False)[0].id == "other"


def test_partial_listing() -> None:
    def answer(request: httpx.Request) -> httpx.Response:
        assert request.url.params["partial"] == "true"
        return httpx.Response(200, json={"items": [], "missing_shards": ["b"]})

    db = snipdb.Client("n1")
    db._http = Connections(transport=httpx.MockTransport(answer), verify=False)
    missing: set[str] = set()
    assert list(db.collection("notes").list(partial=True, on_missing_shards=missing.update)) == []
    assert missing == {"b"}
