"""Keeps a thread from closing a socket that another thread is using.

OpenSSL remembers the number of a socket's descriptor. If the socket were closed during a read or a write, OpenSSL would
go on to read from and write to whichever of the program's files gets that number next.

httpx takes no such care. Closing a client closes the connections of running calls and probes. And any request may close
a pooled connection as expired or surplus, just after another thread has begun to use it.
"""

from collections.abc import Callable
from socket import socket
from threading import Lock


class GuardedSocket:
    """A socket that any thread may close. If an operation is running, its own thread closes the socket afterwards."""

    def __init__(self, sock: socket) -> None:
        self._sock = sock
        self._in_use = Lock()
        self._must_close = False

    def recv(self, max_bytes: int, timeout: float | None) -> bytes:
        self.run(self._sock.settimeout, timeout)
        return self.run(self._sock.recv, max_bytes)

    def send(self, data: memoryview, timeout: float | None) -> int:
        self.run(self._sock.settimeout, timeout)
        return self.run(self._sock.send, data)

    def run[**P, T](self, operation: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Run an operation that uses the socket. On a closed socket it fails, because that has no descriptor."""
        try:
            with self._in_use:
                return operation(*args, **kwargs)
        finally:
            if self._must_close:
                self.close()

    def close(self) -> None:
        """Close the socket, now or after the running operation.

        This never waits, because a signal handler may call it in the thread that runs the operation.
        """
        self._must_close = True
        if self._in_use.acquire(blocking=False):
            try:
                self._sock.close()
            finally:
                self._in_use.release()
