"""Requests to a node, and what its metrics and its log say."""

import http.client
import json
import re
import threading
import time
from typing import Any

from process import MB, Process, StepError, wait_until

COLLECTION = "/v1/collections/memory"
WRITE_PATH = re.compile(r"/(docs|import)\b")
CALL_TIMEOUT = 600  # seconds
MAX_IDLE = 30  # seconds; a connection that was idle for longer isn't reused, because the node may be closing it
ATTEMPTS = 100  # how often a request is tried, with a second between attempts
NO_RESPONSE = 0
RETRIED = (NO_RESPONSE, 429, 503, 504)
QUIET_CPU = 0.025  # a node counts as quiet while it uses less than this fraction of a core


class Node:
    """An HTTP client for one node. Each thread uses its own connection."""

    def __init__(self, process: Process) -> None:
        self.process = process
        self.retries = 0
        self._failed_writes: list[str] = []
        self._local = threading.local()
        wait_until("the node listens", self._logged_addresses)
        self._address = self._logged_addresses()[0]
        self.url = f"http://{self._address}"

    def _logged_addresses(self) -> list[str]:
        if self.process.has_exited():
            raise self.process.exit_error()
        return re.findall(r'"http":"http://([^"]+)"', self.process.log.read_text())

    def attempt(self, method: str, path: str, body: str = "") -> tuple[int, str]:
        """Send a request once, and return the status and the text of the response."""
        local = self._local
        if time.monotonic() > getattr(local, "expires", 0):
            local.connection = http.client.HTTPConnection(self._address, timeout=CALL_TIMEOUT)
        local.expires = time.monotonic() + MAX_IDLE
        content_type = "application/x-ndjson" if "/import" in path else "application/json"
        try:
            local.connection.request(method, path, body.encode() or None, {"Content-Type": content_type})
            response = local.connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            local.connection.close()
            if self.process.has_exited():
                raise self.process.exit_error() from error
            return NO_RESPONSE, str(error)

    def _send(self, method: str, path: str, body: str = "") -> str:
        for _ in range(ATTEMPTS):
            status, text = self.attempt(method, path, body)
            if 200 <= status < 300:
                return text
            if status not in RETRIED:
                break
            self._before_retry(f"{status} {text}", is_write=method == "POST" and bool(WRITE_PATH.search(path)))
        raise StepError(f"{method} {path}: {status} {text[:500]}")

    def _before_retry(self, response: str, *, is_write: bool) -> None:
        self.retries += 1
        if is_write:  # A retried write fails the step, but the step continues so that its measurements are complete.
            self._failed_writes.append(response.strip()[:300])
        time.sleep(1)

    def call(self, method: str, path: str, body: str = "") -> Any:
        return json.loads(self._send(method, path, body))

    def import_lines(self, lines: str, collection: str = COLLECTION) -> None:
        for _ in range(ATTEMPTS):
            text = self._send("POST", collection + "/import?results=errors", lines)
            results = [json.loads(line) for line in text.splitlines() if line]
            if results and results[-1].get("done") and not results[-1].get("failed"):
                return
            if any(result.get("status", NO_RESPONSE) not in RETRIED for result in results):
                break
            self._before_retry(text, is_write=True)
        raise StepError(f"import into {collection}: {text[:500]}")

    def create_collection(self) -> None:
        self.call("PUT", COLLECTION, json.dumps({"ids": "per_owner", "embedder": ""}))

    def search(self, query: str) -> None:
        self.call("POST", COLLECTION + "/search", query)

    def count(self, rank: int) -> int:
        return int(self.call("GET", f"{COLLECTION}/count?owner_type=user&owner_id=u{rank}")["documents"])

    def metric(self, name: str, label: str = "") -> float:
        """Return the sum of the series whose name ends in the regular expression `name`.

        If `label` is given, only series that have a label with that value count.
        """
        labels = rf'{{.*"{label}".*}}' if label else r"(?:{.*})?"
        values = re.findall(rf"^snipdb_\w*{name}{labels} (\S+)$", self._send("GET", "/metrics"), re.MULTILINE)
        if not values:  # otherwise a renamed metric would turn a check off
            raise StepError(f"the node has no metric {name}")
        return sum(map(float, values))

    def stored_bytes(self) -> float:
        return self.metric("storage_(?:live_sst|blob)_bytes")

    def log_bytes(self) -> float:
        return self.metric("log_written_bytes_total")

    def received_bytes(self) -> float:
        snapshots = re.findall(r'snapshot installed.*"bytes":(\d+)', self.process.log.read_text())
        return sum(map(int, snapshots)) + self.log_bytes()

    def rewritten_vectors(self) -> str:
        return f"{self.metric('blob_relocated_bytes_total') / MB:,.0f} MB of old vectors rewritten"

    def failures(self) -> list[str]:
        """Return messages about the writes that have failed since the node's start, and about memory over its limit."""
        failures = []
        if self._failed_writes:
            failures.append(f"{len(self._failed_writes)} writes were retried, the last after {self._failed_writes[-1]}")
        # The metric also counts refusals that this client never sees, because snipctl or the node's own import code has
        # retried the write.
        refusals = self.metric("cluster_refusals_total", "memory_low")
        if refusals:
            failures.append(f"{refusals:.0f} writes were refused with memory_low")
        limit = self.metric("process_memory_limit_bytes")
        if self.process.peak_memory > limit:
            failures.append(f"a node took {self.process.peak_memory / MB:.0f} MB, above its limit of {limit / MB:.0f}")
        return failures

    def ready(self) -> Node:
        wait_until("the node is ready", lambda: self.attempt("GET", "/readyz")[0] == 200, 0.1)
        return self

    def settle(self, seconds: float = 2, quiet_cpu: float = QUIET_CPU) -> Node:
        """Wait until the node has done no background work for the given number of seconds."""

        def is_quiet() -> bool:
            before = self.process.usage().cpu_seconds
            time.sleep(seconds)
            used = self.process.usage().cpu_seconds - before
            # Check the metrics too, because work that waits for a slow disk takes little CPU time.
            running = self.metric("(?:running_compactions|running_flushes|vector_loading_collections)")
            return used < quiet_cpu * seconds and not running

        wait_until("the node is quiet", is_quiet, 0.3)
        return self
