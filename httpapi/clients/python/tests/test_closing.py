"""Closes connections that other threads are using, and checks that the program's own files stay intact.

With TLS, a thread whose socket is closed goes on to read and write whichever file gets the socket's descriptor.
"""

import asyncio
import ssl
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from queue import Queue
from typing import Any

import pytest

import snipdb
from snipdb._nodes import FAILING

DEADLINE = 20  # seconds
CONTENT = b"the program's own data " * 10
# Enough files to take every descriptor that the client has freed.
FILES = 30

pytestmark = pytest.mark.filterwarnings("error::pytest.PytestUnhandledThreadExceptionWarning")


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: TLSNode

    def handle(self) -> None:
        with suppress(OSError):  # the client hangs up
            self.server.hold("handshake")
            self.connection.do_handshake()
            super().handle()
        self.server.hangups.put(None)

    def do_GET(self) -> None:
        self.server.hold("probe" if self.path.startswith("/readyz") else "call")
        body = b'{"documents": 1, "exact": true}'
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


class TLSNode(ThreadingHTTPServer):
    """A mock node that stops at one stage of a request, until it is released."""

    def __init__(self, certs: Path) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certs / "ca.crt", certs / "ca.key")
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.url = f"https://127.0.0.1:{self.server_port}"
        self.stops_at = ""
        self.stopped = threading.Event()
        self.released = threading.Event()
        self.hangups: Queue[None] = Queue()
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()

    def hold(self, stage: str) -> None:
        if stage == self.stops_at:
            self.stopped.set()
            self.released.wait()


@pytest.fixture(scope="module")
def certs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("certs")
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout ca.key -out ca.crt"
    command += " -subj /CN=node -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)  # noqa: S603
    return folder


@pytest.fixture
def nodes(certs: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[TLSNode]]:
    monkeypatch.setattr("snipdb._probes.PROBE_TIMEOUT", DEADLINE)
    monkeypatch.setattr("snipdb._http.CONNECT_TIMEOUT", DEADLINE)
    nodes = [TLSNode(certs), TLSNode(certs)]
    yield nodes
    for node in nodes:
        node.released.set()
        node.shutdown()
        node.server_close()


@contextmanager
def intact_files(folder: Path) -> Iterator[None]:
    """Keep files open during the block, and check that nothing has read or written them."""
    paths = [folder / str(i) for i in range(FILES)]
    for path in paths:
        path.write_bytes(CONTENT)
    with ExitStack() as stack:
        files = [stack.enter_context(path.open("r+b", buffering=0)) for path in paths]
        yield
        assert [file.tell() for file in files] == [0] * FILES
    assert {path.read_bytes() for path in paths} == {CONTENT}


def join_probes() -> None:
    for thread in threading.enumerate():
        if thread.name == "snipdb-probe":
            thread.join(DEADLINE)
            assert not thread.is_alive()


@pytest.mark.parametrize("stage", ["handshake", "probe"])
@pytest.mark.parametrize("kind", [snipdb.Client, snipdb.AsyncClient])
def test_closing_during_a_probe(kind: Any, stage: str, nodes: list[TLSNode], certs: Path, tmp_path: Path) -> None:
    far = nodes[1]
    far.stops_at = stage
    db = kind([node.url for node in nodes], certs_dir=certs)
    avoided = db._cluster.nodes._list[1]
    avoided.latency = FAILING  # so that the next read goes to the other node, and probes this one

    async def read_and_close() -> None:
        await db.collection("notes").count()
        assert far.stopped.wait(DEADLINE)
        await db.close()

    if kind is snipdb.AsyncClient:
        asyncio.run(read_and_close())
    else:
        with db:
            db.collection("notes").count()
            assert far.stopped.wait(DEADLINE)
    with intact_files(tmp_path):
        far.released.set()
        join_probes()
    far.hangups.get(timeout=DEADLINE)  # the probe's connection is closed in the end
    assert avoided.latency == FAILING, "a probe that was cut off must not count as unanswered"


@pytest.mark.parametrize("closer", ["the client", "httpx's pool"])
def test_closing_during_a_call(closer: str, nodes: list[TLSNode], certs: Path, tmp_path: Path) -> None:
    node = nodes[0]
    node.stops_at = "call"
    with snipdb.Client(node.url, certs_dir=certs) as db, ThreadPoolExecutor(1) as threads:
        call = threads.submit(db.collection("notes").count)
        assert node.stopped.wait(DEADLINE)
        if closer == "the client":
            db.close()
        else:
            # Any thread's request may close a connection that was idle a moment ago, as expired or surplus.
            transport: Any = next(iter(db._http._pool.get()._open))._transport
            transport._pool.connections[0].close()
        with intact_files(tmp_path):
            node.released.set()
            with suppress(RuntimeError):  # the client has been closed
                assert call.result(DEADLINE) == 1
        node.hangups.get(timeout=DEADLINE)


def test_closing_ends_a_call_that_gets_no_response(nodes: list[TLSNode], certs: Path) -> None:
    node = nodes[0]
    node.stops_at = "call"
    with ThreadPoolExecutor(1) as threads:
        with snipdb.Client(node.url, certs_dir=certs, timeout=10 * DEADLINE) as db:
            call = threads.submit(db.collection("notes").count)
            assert node.stopped.wait(DEADLINE)
        with pytest.raises(RuntimeError, match="closed"):
            call.result(DEADLINE)
