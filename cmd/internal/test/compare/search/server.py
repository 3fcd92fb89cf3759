"""An HTTP server in another process, with its CPU time and its memory."""

import http.client
import json
import re
import socket
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

JSON = dict[str, Any]

CALL_TIMEOUT = 120  # seconds
WAIT_TIMEOUT = 3600  # seconds to download a model, or to embed a data set
ATTEMPTS = 20  # how often a request is tried, with a second between attempts


def wait_until(what: str, done: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_TIMEOUT
    while not done():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting until {what}")
        time.sleep(0.2)


def is_listening(host: str, port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex((host, port)) == 0


def disk_mib(folder: Path) -> float:
    """Return the size of a folder, in which hard links count once. A snapshot links the database's files."""
    blocks = {stat.st_ino: stat.st_blocks for stat in map(Path.stat, folder.rglob("*"))}
    return sum(blocks.values()) * 512 / 2**20


class Server:
    """One connection to a server. It uses http.client, whose own work disturbs the measurement least."""

    def __init__(self, pid: int, connection: http.client.HTTPConnection) -> None:
        self._pid = pid
        self._connection = connection

    def call(self, method: str, path: str, body: JSON | None = None) -> Any:
        return json.loads(self._send(method, path, "" if body is None else json.dumps(body), "application/json"))

    def _send(self, method: str, path: str, body: str, content_type: str) -> str:
        for _ in range(ATTEMPTS):
            try:
                self._connection.request(method, path, body.encode(), {"Content-Type": content_type})
                response = self._connection.getresponse()
                answer = response.read().decode()
            except ConnectionError as error:  # Servers close idle connections.
                self._connection.close()
                answer = str(error)
                continue
            if response.status < 300:
                return answer
            if response.status not in (429, 503, 504):
                break
            time.sleep(1)
        sys.exit(f"{method} {path}: {answer}")

    def cpu_seconds(self) -> float:
        # The argument is the id of the process's CPU clock, as clock_getcpuclockid(3) computes it on Linux. /proc
        # reports CPU time only in steps of 10 ms.
        return time.clock_gettime((~self._pid << 3) | 2)

    def is_idle(self) -> bool:
        before = self.cpu_seconds()
        time.sleep(2)
        return self.cpu_seconds() - before < 0.03

    def memory_mib(self, field: str = "RssAnon") -> float:
        """Return a field of /proc/PID/status."""
        status = Path(f"/proc/{self._pid}/status").read_text()
        return int(re.findall(rf"{field}:\s+(\d+) kB", status)[0]) / 1024
