"""Ends the wait for a response when its Watch says so, without a thread or a task for each request."""

from __future__ import annotations

import ssl
from asyncio import TimerHandle, get_running_loop
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import partial
from socket import socket
from typing import Any, TypeVar

import anyio  # httpx depends on both
import httpcore
import httpx

from ._probes import Watch

T = TypeVar("T")

_watch: ContextVar[Watch | None] = ContextVar("snipdb_watch", default=None)


class AbandonedError(httpx.TransportError):
    def __init__(self) -> None:
        super().__init__("the node is silent or not ready, and another node is ready")


@contextmanager
def watching_task(watch: Watch) -> Iterator[None]:
    """Raise AbandonedError from the block's await, once the request should leave its node."""
    loop = get_running_loop()
    timer: TimerHandle

    def review() -> None:
        nonlocal timer
        if watch.should_leave():
            scope.cancel()
        else:
            timer = loop.call_later(watch.interval, review)

    with anyio.CancelScope() as scope:
        timer = loop.call_later(watch.interval, review)
        try:
            yield
        finally:
            timer.cancel()
        return
    raise AbandonedError  # the scope has swallowed its own cancellation


@contextmanager
def watching_thread(watch: Watch) -> Iterator[None]:
    """Do the same for blocking requests that have make_interruptible as their trace extension."""
    token = _watch.set(watch)
    try:
        yield
    finally:
        _watch.reset(token)


def make_interruptible(event: str, info: dict[str, Any]) -> None:
    """Make each new connection wait in short slices, because httpx has no way to cancel a blocking request."""
    if not event.endswith(("connect_tcp.complete", "start_tls.complete")):
        return
    stream = info["return_value"]
    if isinstance(stream.get_extra_info("ssl_object"), ssl.SSLObject):
        return  # with TLS inside a proxy's TLS, only the stream itself can encrypt
    # These use the socket, because the stream's write doesn't say how much it has sent before a timeout.
    stream.read = partial(_read, stream.get_extra_info("socket"))
    stream.write = partial(_write, stream.get_extra_info("socket"))


def _read(sock: socket, max_bytes: int, timeout: float | None = None) -> bytes:
    try:
        return _in_slices(sock, partial(sock.recv, max_bytes), timeout)
    except TimeoutError as error:
        raise httpcore.ReadTimeout(error) from error
    except OSError as error:
        raise httpcore.ReadError(error) from error


def _write(sock: socket, buffer: bytes, timeout: float | None = None) -> None:
    rest = memoryview(buffer)
    try:
        while rest:
            sent = _in_slices(sock, partial(sock.send, rest), timeout)
            rest = rest[sent:]
    except TimeoutError as error:
        raise httpcore.WriteTimeout(error) from error
    except OSError as error:
        raise httpcore.WriteError(error) from error


def _in_slices(sock: socket, operation: Callable[[], T], timeout: float | None) -> T:
    watch = _watch.get()
    while watch and timeout and timeout > watch.interval:
        sock.settimeout(watch.interval)
        with suppress(TimeoutError):
            return operation()
        if watch.should_leave():
            raise AbandonedError
        timeout -= watch.interval
    sock.settimeout(timeout)
    return operation()
