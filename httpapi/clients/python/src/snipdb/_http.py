from __future__ import annotations

import ssl
from asyncio import AbstractEventLoop, get_running_loop
from functools import lru_cache
from pathlib import Path
from time import monotonic
from typing import Any

import httpx

from ._calls import Reply, Send

CONNECT_TIMEOUT = 2.0
LIMITS = httpx.Limits(max_connections=None, max_keepalive_connections=100, keepalive_expiry=60)
NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout, httpx.UnsupportedProtocol)


def options(schemes: set[str], certs_dir: str | Path | None) -> dict[str, Any]:
    """Return the options of httpx's clients. Nodes are reached without a proxy."""
    verify: ssl.SSLContext | bool = "https" in schemes  # or it would load certificates that nothing needs
    if certs_dir is not None:
        folder = Path(certs_dir)
        verify = ssl.create_default_context(cafile=folder / "ca.crt")
        if (folder / "client.crt").exists():
            verify.load_cert_chain(folder / "client.crt", folder / "client.key")
    return {"limits": LIMITS, "trust_env": False, "verify": verify}


_url = lru_cache(maxsize=256)(httpx.URL)  # parsing a URL costs httpx as much as sending the request


def request(send: Send) -> httpx.Request:
    timeout = {"read": send.timeout, "write": send.timeout, "pool": send.timeout}
    timeout["connect"] = min(send.timeout, CONNECT_TIMEOUT)
    return httpx.Request(
        send.method, _url(send.url), headers=send.headers, content=send.body, extensions={"timeout": timeout}
    )


class AsyncConnections:
    """An httpx.AsyncClient for each event loop, because none can use the connections of another."""

    def __init__(self, **options: Any) -> None:
        self._options = options
        self._clients: dict[AbstractEventLoop, httpx.AsyncClient] = {}

    def _client(self) -> httpx.AsyncClient:
        loop = get_running_loop()
        if loop not in self._clients:
            for ended in [old for old in list(self._clients) if old.is_closed()]:
                self._clients.pop(ended, None)
            self._clients[loop] = httpx.AsyncClient(**self._options)
        return self._clients[loop]

    async def send(self, request: httpx.Request, *, stream: bool) -> httpx.Response:
        return await self._client().send(request, stream=stream)

    async def aclose(self) -> None:
        await self._client().aclose()


class ResponseReader:
    """Collects a response as it arrives. If the response is cut off, the part received so far is kept."""

    def __init__(self, send: Send) -> None:
        self.reply = Reply()
        self._end = monotonic() + send.timeout
        self._parts: list[bytes] = []

    def begin(self, response: httpx.Response) -> None:
        self.reply.status = response.status_code
        self.reply.headers = {name.decode().lower(): value.decode("latin-1") for name, value in response.headers.raw}

    def add(self, part: bytes) -> None:
        self._parts.append(part)
        if monotonic() > self._end:
            raise httpx.ReadTimeout("the response took too long")

    def __enter__(self) -> ResponseReader:
        return self

    def __exit__(self, _type: object, error: BaseException | None, _trace: object) -> bool:
        self.reply.body = b"".join(self._parts)
        if not isinstance(error, httpx.RequestError):
            return False
        self.reply.error = error
        self.reply.sent = not isinstance(error, NOT_SENT)
        self.reply.timeout = isinstance(error, httpx.TimeoutException)
        return True
