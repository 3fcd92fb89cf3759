"""The building blocks of calls. This layer is sans-I/O: it does no input or output itself.

A call is a generator. It yields a step, such as a Send, receives the step's outcome or exception, and finally returns
the call's result. Client and AsyncClient differ only in how they carry out the steps.
"""

import json
import os
import time
import uuid
from collections.abc import Callable, Generator, Mapping
from copy import copy
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote, urlencode

from ._nodes import Node, Nodes
from ._values import json_value

MAX_QUERY_BYTES = 7000  # proxies refuse a request line of more than 8 KiB
# The last path segment of each body form, by the method and the last path segment of its query form.
BODY_FORMS = {
    ("GET", "docs"): "list",
    ("GET", "count"): "count",
    ("DELETE", "docs"): "delete",
    ("PATCH", "docs"): "patch",
}


@dataclass(slots=True)
class Route:
    """The node that an attempt goes to, and the data needed to probe that node and the others."""

    nodes: Nodes
    node: Node
    due: list[Node]
    """The nodes to probe in parallel with the attempt."""
    write: bool
    long_poll: bool
    query: dict[str, Any]
    headers: dict[str, str]
    """The headers that the client sends with every request, without those specific to this call."""
    may_leave: bool


@dataclass(slots=True)
class Send:
    """Send a request to a node. The outcome is a Reply."""

    method: str
    url: str
    headers: dict[str, str]
    body: bytes | None
    timeout: float
    route: Route


@dataclass(slots=True)
class Sleep:
    """Wait."""

    seconds: float


@dataclass(slots=True)
class Callback:
    """Call a function of the application. The outcome is its return value."""

    function: Callable[..., Any]
    argument: object


type Steps[T] = Generator[Send | Sleep | Callback, Any, T]


@dataclass(slots=True)
class Reply:
    """A response, or a transport error. If both are set, the response was cut off."""

    status: int = 0
    headers: Mapping[str, str] = field(default_factory=dict)
    """With names in lower case."""
    body: bytes = b""
    error: Exception | None = None
    sent: bool = True
    """The node may have received the request."""
    timeout: bool = False
    tls_refused: bool = False
    """The TLS handshake failed for a reason that lasts, such as an untrusted certificate."""

    @property
    def ok(self) -> bool:
        return self.error is None and 200 <= self.status < 300

    @property
    def node(self) -> str:
        """The id of the node that received the request."""
        return self.headers.get("x-snipdb-forwarded-by") or self.headers.get("x-snipdb-node", "")


class Request:
    """A request, whichever node gets it."""

    def __init__(
        self, method: str, path: str, *, query: dict[str, Any] | None = None, body: object = None, write: bool = False
    ) -> None:
        self.method = method
        self.path = path
        self.query = query or {}
        self.write = write
        self.headers: dict[str, str] = {}
        self.body: bytes | None = None
        if body is not None:
            self.headers["Content-Type"] = "application/json"
            self.body = to_json(body)
        if write:  # with a key it is applied once, however often it is sent
            self.headers["Idempotency-Key"] = new_id()
        self.divisible = False
        """The server may divide the write into several commands."""
        self.in_doubt = False
        """An attempt may have been applied."""
        self.advances_session = write
        """Later reads must include the log index of the response."""
        self.waits_for_vectors = "wait" in self.query
        """The status 202 means that the wait timed out."""
        self.slow = False
        """One attempt may take all the time of the call."""
        self.timeout_factor: float = 1
        """The call may take this many times the client's timeout."""
        self.max_wait = 0.0
        """For a long poll: how many seconds the node may hold the request, in addition to the time of the call."""

    def renew_key(self) -> None:
        """Make it a new write. The nodes would answer the old idempotency key with the refusal that they stored."""
        if "Idempotency-Key" in self.headers:
            self.headers["Idempotency-Key"] = new_id()

    def body_form(self) -> Request | None:
        """Return the request with its filter in the body, or None if the filter can stay in the query.

        The nodes treat both forms as the same request, also under one idempotency key.
        """
        if "filter" not in self.query or len(urlencode(self.query, doseq=True)) <= MAX_QUERY_BYTES:
            return None
        collection, _, last = self.path.rpartition("/")
        form = copy(self)
        form.method, form.path = "POST", f"{collection}/{BODY_FORMS[self.method, last]}"
        form.query = {name: value for name, value in self.query.items() if name != "filter"}
        form.headers = self.headers | {"Content-Type": "application/json"}
        rest = b"," + self.body.removeprefix(b"{") if self.body else b"}"
        form.body = b'{"filter":' + self.query["filter"] + rest
        return form

    def received(self, reply: Reply) -> Reply:
        """Let a subclass inspect or replace a reply before the retry logic sees it."""
        return reply


_encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=json_value).encode


def to_json(value: object) -> bytes:
    """Encode a value. A value that JSON or Unicode can't represent is an error, and is never replaced."""
    text = _encode(value)
    try:
        return text.encode()
    except UnicodeEncodeError as error:
        near = text[max(error.start - 20, 0) : error.end]
        raise ValueError(f"this text ends with half a character, a surrogate: {near!r}") from None


def quoted(name: str) -> str:
    """Escape a name for a path. Dots alone would be taken for folders."""
    return name.replace(".", "%2E") if name in (".", "..") else quote(name, safe="")


def new_id() -> str:
    """Return a UUID of version 7. These sort by time, which keeps the nodes' rows in order."""
    milliseconds = time.time_ns() // 1_000_000
    noise = int.from_bytes(os.urandom(10), "big")
    noise = noise & ~(0xF << 76 | 0x3 << 62) | 0x7 << 76 | 0x2 << 62  # the version, and the variant
    return str(uuid.UUID(int=milliseconds << 80 | noise))
