"""snipdb.local(): a node on this machine, for as long as a program uses it.

Processes that open the same directory, such as the workers of a web server, share one node. Two files there coordinate
them with flock, because the kernel releases such a lock even if its process is killed:

- local.lock: each user holds a shared lock. _supervisor.py waits for the exclusive one, and then stops the node.
- local.log: the node's output. Whoever gets its exclusive lock starts the node, which inherits the lock. So it is
  locked while the node runs. Its first line has the flags, and a later one the address.

The node serves only its own user and root. Where the kernel can't tell it who has connected, it instead requires the
token that it writes to local.token.
"""

import json
import logging
import os
import shutil
import subprocess
import sys
import tempfile
import weakref
from collections.abc import Sequence
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from time import monotonic, sleep
from typing import Any

import httpx

from ._client import Client, LocalAddress
from ._errors import Error

if sys.platform != "win32":
    import fcntl

POLL_INTERVAL = 0.01  # seconds
START_TIMEOUT = 60  # seconds; a large directory takes a while to open
DOWNLOAD_TIMEOUT = 3600  # seconds for a start that may have to download a model
STOP_TIMEOUT = 15  # seconds; the supervisor kills the node before that
LOG_HEAD = 1 << 20  # bytes of the log in which the address is looked for
LOG_TAIL = 2000  # bytes of the log that an error shows

NO_SERVER = """snipdb.local() needs the server, but only the client is installed, and snipdb isn't in the PATH.
In a clone of snipdb, on Linux with Go, make and g++, this compiles the server and installs both:
  pip install ./deploy/package
On a Linux without them, install the wheel that `make wheel` builds on such a machine.
On any system with Docker, start nodes with this, and connect with snipdb.Client("http://127.0.0.1:8001"):
  docker compose -f deploy/compose.yaml up --wait
See deploy/manual/INSTALL.md in the clone."""

log = logging.getLogger("snipdb")
_nodes: weakref.WeakSet[_Node] = weakref.WeakSet()
_supervisors: list[subprocess.Popen[bytes]] = []  # children that have not been reaped


def local(
    path: str | os.PathLike[str] | None = None,
    *,
    model: str | os.PathLike[str] | None = None,
    reranker: str | os.PathLike[str] | None = None,
    flags: Sequence[str] = (),
    timeout: float | None = None,
) -> Client:
    """Start a node on free ports of this machine, and return its client.

    The data is kept in `path`; without one it is deleted at the end. The node stops when the client is closed or this
    process ends, even if it is killed. Processes with the same `path` share a node, which stops with the last one.

    `model` and `reranker` are names on Hugging Face, or folders. `flags` are further flags of `snipdb serve`.
    `timeout` is that of the client's calls.
    """
    if isinstance(flags, str):
        raise TypeError(f'flags are a list, such as ["--config", "snipdb.yaml"], not {flags!r}')
    models = [f"--{name}={os.fspath(value)}" for name, value in (("model", model), ("reranker", reranker)) if value]
    node = _Node(_server(), path, [*models, *flags])
    try:
        return _LocalClient(node, node.start(DOWNLOAD_TIMEOUT if node.flags else START_TIMEOUT), timeout)
    except BaseException:
        node.release()
        raise


class _LocalClient(Client):
    def __init__(self, node: _Node, url: str, timeout: float | None) -> None:
        self._address = LocalAddress(url)
        self._address.token = node.token()
        super().__init__(self._address, timeout=timeout)
        self._release = weakref.finalize(self, node.release)  # also runs when the program exits

    @property
    def endpoints(self) -> list[str]:
        """The node's address. Another client that is given it needs no token."""
        return [self._address]

    def close(self) -> None:
        super().close()
        self._release()

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle an ordinary client of the node."""
        return object.__new__, (Client,), self.__getstate__()


class _Node:
    """This process's use of the node of a directory."""

    def __init__(self, program: str, path: str | os.PathLike[str] | None, flags: list[str]) -> None:
        self.flags = flags
        self._program = program
        self._temporary = path is None
        self._dir = Path(tempfile.mkdtemp(prefix="snipdb-") if path is None else path).expanduser().absolute()
        self._dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._log = os.open(self._dir / "local.log", os.O_RDWR | os.O_CREAT, 0o600)
        self._lock = os.open(self._dir / "local.lock", os.O_RDWR | os.O_CREAT, 0o600)
        self._supervisor: subprocess.Popen[bytes] | None = None
        self._released = False
        self._shown: set[bytes] = set()  # lines of the log
        _nodes.add(self)

    def start(self, timeout: float) -> str:
        """Start the node unless it runs, and return its address once it is ready."""
        deadline = monotonic() + timeout
        with httpx.Client(trust_env=False, verify=False, timeout=1) as http:  # noqa: S501  # it is plain HTTP
            while monotonic() < deadline:
                if _try_lock(self._lock, fcntl.LOCK_SH):  # it fails while an earlier node is stopping
                    if self._supervisor is None:
                        self._spawn()
                    elif self._supervisor.poll() is not None:
                        raise Error(f"the local node did not start:\n{self._log_tail()}")
                    flags, url = self._read_log()
                    if url and _is_ready(http, url):
                        if flags != self.flags:
                            raise Error(f"a node already runs in {self._dir} with the flags {flags}, not {self.flags}")
                        return url
                sleep(POLL_INTERVAL)
        raise Error(f"the local node is not ready after {timeout} seconds:\n{self._log_tail()}", code="timeout")

    def token(self) -> str | None:
        """Return the token of the running node, if it needs one to keep other users out."""
        with suppress(FileNotFoundError):
            return (self._dir / "local.token").read_text()
        return None

    def _spawn(self) -> None:
        """Start a node, unless one holds the lock on the log."""
        with (self._dir / "local.log").open("ab", buffering=0) as output:
            if not _try_lock(output.fileno(), fcntl.LOCK_EX):
                return
            log.info("starting a node; its log is %s", output.name)
            output.truncate(0)
            (self._dir / "local.token").unlink(missing_ok=True)
            output.write(json.dumps({"flags": self.flags}).encode() + b"\n")
            supervisor = [sys.executable, "-I", "-S", str(Path(__file__).with_name("_supervisor.py"))]
            supervisor += [str(self._dir / "local.lock"), str(self._dir) if self._temporary else ""]
            serve = [self._program, "serve", "--node-id=local", "--http-addr=127.0.0.1:0", "--raft-addr=127.0.0.1:0"]
            serve += [*self.flags, f"--data-dir={self._dir}", "--log-format=json", "--log-level=info"]
            # These variables are settings of another node, and could make this one join its cluster.
            env = {name: value for name, value in os.environ.items() if not name.startswith("SNIPDB_")}
            self._supervisor = subprocess.Popen(  # noqa: S603
                supervisor + serve,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=env | {"SNIPDB_PRIVATE": "true"},
                start_new_session=True,  # so that interrupting a notebook's cell doesn't stop the node
            )
            _supervisors.append(self._supervisor)

    def _read_log(self) -> tuple[list[str] | None, str]:
        """Return the node's flags, and its address if it listens already. Show the progress of downloads."""
        flags = None
        for line in os.pread(self._log, LOG_HEAD, 0).splitlines():
            with suppress(ValueError):
                entry = json.loads(line)
                if isinstance(entry, dict):
                    flags = entry.get("flags") if flags is None else flags
                    if "http" in entry and "raft" in entry:
                        return flags, entry["http"]
                    if (
                        self._supervisor
                        and {"model", "bytes", "total_bytes"} <= entry.keys()
                        and line not in self._shown
                    ):
                        self._shown.add(line)
                        done, total = entry["bytes"] // 10**6, entry["total_bytes"] // 10**6
                        sys.stderr.write(f"snipdb: downloading {entry['model']}: {done} of {total} MB\n")
        return flags, ""

    def _log_tail(self) -> str:
        start = max(os.fstat(self._log).st_size - LOG_TAIL, 0)
        return os.pread(self._log, LOG_TAIL, start).decode(errors="replace").partition("\n")[2].strip()

    def release(self) -> None:
        """Stop using the node. If this was the last user, wait until the node has stopped."""
        if self._released:
            return
        fcntl.flock(self._lock, fcntl.LOCK_UN)
        deadline = monotonic() + STOP_TIMEOUT
        while monotonic() < deadline and not self._used_by_others():
            if _is_free(self._log, fcntl.LOCK_SH):
                if self._supervisor:
                    self._supervisor.wait(STOP_TIMEOUT)
                break
            sleep(POLL_INTERVAL)
        self.close_files()
        _supervisors[:] = [child for child in _supervisors if child.poll() is None]

    def _used_by_others(self) -> bool:
        # If not even a shared lock can be had, the supervisor holds the exclusive one.
        return not _is_free(self._lock, fcntl.LOCK_EX) and _is_free(self._lock, fcntl.LOCK_SH)

    def close_files(self) -> None:
        if not self._released:
            self._released = True
            os.close(self._lock)
            os.close(self._log)


def _server() -> str:
    package = find_spec("snipdb_programs") or find_spec("snipdb_server")  # from the wheels snipdb and snipdb-server
    program = str(Path(package.origin).with_name("snipdb")) if package and package.origin else shutil.which("snipdb")
    if program is None or sys.platform == "win32":
        raise Error(NO_SERVER)
    return program


def _is_ready(http: httpx.Client, url: str) -> bool:
    try:
        return http.get(url + "/readyz").is_success
    except httpx.TransportError:
        return False


def _try_lock(file: int, mode: int) -> bool:
    try:
        fcntl.flock(file, mode | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _is_free(file: int, mode: int) -> bool:
    free = _try_lock(file, mode)
    fcntl.flock(file, fcntl.LOCK_UN)
    return free


def _after_fork() -> None:
    """Close a child's copies of the locks. It may use the parent's node, but neither stops it nor keeps it running."""
    for node in _nodes:
        node.close_files()


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_after_fork)
