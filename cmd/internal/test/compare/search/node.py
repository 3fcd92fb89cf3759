"""A snipdb process for a benchmark, with its CPU time and its memory."""

import http.client
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

JSON = dict[str, Any]

MINILM = "sentence-transformers/all-MiniLM-L6-v2"
RERANKER = "cross-encoder/ms-marco-MiniLM-L6-v2"

CALL_TIMEOUT = 120  # seconds
WAIT_TIMEOUT = 3600  # seconds to download a model, or to embed a data set
ATTEMPTS = 20  # of a request, a second apart
IMPORT_BATCH = 2000  # documents


def wait_until(what: str, done: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_TIMEOUT
    while not done():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting until {what}")
        time.sleep(0.2)


class Node:
    """One connection to a node. It uses http.client, whose own work disturbs the measurement least."""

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
            except ConnectionError as error:  # The node closes idle connections.
                self._connection.close()
                answer = str(error)
                continue
            if response.status < 300:
                return answer
            if response.status not in (429, 503, 504):
                break
            time.sleep(1)
        sys.exit(f"{method} {path}: {answer}")

    def store(self, collection: str, documents: Sequence[JSON]) -> None:
        """Create a collection of the documents, and wait until the node's model, if any, has embedded them."""
        path = f"/v1/collections/{collection}"
        self.call("PUT", path, {})
        for first in range(0, len(documents), IMPORT_BATCH):
            batch = documents[first : first + IMPORT_BATCH]
            lines = "".join(json.dumps(document) + "\n" for document in batch)
            answer = self._send("POST", path + "/import?results=errors&timeout=60s", lines, "application/x-ndjson")
            if json.loads(answer.splitlines()[-1]).get("applied") != len(batch):
                sys.exit(f"import into {collection}: {answer[:500]}")
        wait_until(f"{collection} is embedded", lambda: self._is_embedded(path))

    def _is_embedded(self, path: str) -> bool:
        collection = self.call("GET", path)
        embedding = collection.get("embedding")
        if embedding and embedding.get("refused"):
            sys.exit(f"the model refused texts of {path}: {embedding}")
        return not embedding or collection["embedded"] == collection["snippets"]

    def search(self, collection: str, request: JSON) -> Any:
        """Return an answer without a warning. A busy node warns that it has left out the vector or the reranking."""
        for _ in range(ATTEMPTS):
            answer = self.call("POST", f"/v1/collections/{collection}/search", request)
            if "warning" not in answer:
                return answer
            time.sleep(1)
        sys.exit(f"search for {request.get('text')!r}: {answer['warning']}")

    def cpu_seconds(self) -> float:
        # This is the id that clock_getcpuclockid(3) returns on Linux. /proc has the time only in steps of 10 ms.
        return time.clock_gettime((~self._pid << 3) | 2)

    def is_idle(self) -> bool:
        before = self.cpu_seconds()
        time.sleep(2)
        return self.cpu_seconds() - before < 0.03

    def memory_mib(self, field: str = "RssAnon") -> float:
        """Return a field of /proc/PID/status."""
        status = Path(f"/proc/{self._pid}/status").read_text()
        return int(re.findall(rf"{field}:\s+(\d+) kB", status)[0]) / 1024


@contextmanager
def serve(program: str, *flags: str, data_dir: Path | None = None) -> Iterator[Node]:
    """Run a node on free loopback ports. Without data_dir, its data is deleted at the end."""
    # These variables are settings of another node, and could make this one join its cluster.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("SNIPDB_")}
    with tempfile.TemporaryDirectory(prefix="snipdb-bench-") as folder:
        log = Path(folder, "log")
        command = [program, "serve", "--node-id=bench", "--http-addr=127.0.0.1:0", "--raft-addr=127.0.0.1:0"]
        command += [f"--data-dir={data_dir or Path(folder, 'data')}", "--log-format=json", *flags]
        with log.open("w") as output:
            process = subprocess.Popen(command, stdout=output, stderr=output, env=environment)  # noqa: S603

        def addresses() -> list[str]:
            if process.poll() is not None:
                sys.exit(f"snipdb did not start:\n{log.read_text()}")
            return re.findall(r'"http":"http://([^"]+)"', log.read_text())

        try:
            wait_until("snipdb listens", addresses)
            with closing(http.client.HTTPConnection(addresses()[0], timeout=CALL_TIMEOUT)) as connection:
                node = Node(process.pid, connection)
                node.call("GET", "/readyz")
                yield node
        finally:
            process.terminate()
            process.wait(CALL_TIMEOUT)
