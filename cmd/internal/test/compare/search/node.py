"""A snipdb process for a benchmark."""

import http.client
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from itertools import batched
from pathlib import Path
from typing import Any

from server import ATTEMPTS, CALL_TIMEOUT, JSON, Server, wait_until

MINILM = "sentence-transformers/all-MiniLM-L6-v2"
RERANKER = "cross-encoder/ms-marco-MiniLM-L6-v2"

IMPORT_BATCH = 2000  # documents


class Node(Server):
    @property
    def url(self) -> str:
        return f"http://{self._connection.host}:{self._connection.port}"

    @contextmanager
    def another_connection(self) -> Iterator[Node]:
        host, port = self._connection.host, self._connection.port
        with closing(http.client.HTTPConnection(host, port, timeout=CALL_TIMEOUT)) as connection:
            yield Node(self._pid, connection)

    def store(self, collection: str, documents: Iterable[JSON]) -> None:
        """Create a collection of the documents, and wait until the node's model, if any, has embedded them."""
        path = f"/v1/collections/{collection}"
        self.call("PUT", path, {})
        for batch in batched(documents, IMPORT_BATCH, strict=False):
            self._import(path, batch)
        wait_until(f"{collection} is embedded", lambda: self._is_embedded(path))

    def _import(self, path: str, documents: Sequence[JSON]) -> None:
        lines = "".join(json.dumps(document) + "\n" for document in documents)
        for _ in range(ATTEMPTS):  # A node that can't keep up refuses some of the documents.
            answer = self._send("POST", path + "/import?results=errors&timeout=60s", lines, "application/x-ndjson")
            if json.loads(answer.splitlines()[-1]).get("applied") == len(documents):
                return
            time.sleep(1)
        sys.exit(f"import into {path}: {answer[:500]}")

    def _is_embedded(self, path: str) -> bool:
        collection = self.call("GET", path)
        embedding = collection.get("embedding")
        if embedding and embedding.get("refused"):
            sys.exit(f"the model refused texts of {path}: {embedding}")
        return not embedding or collection["embedded"] == collection["snippets"]

    def search(self, collection: str, request: JSON) -> Any:
        """Search, and retry while the answer has a warning: a busy node may skip the vector search or the reranking."""
        for _ in range(ATTEMPTS):
            answer = self.call("POST", f"/v1/collections/{collection}/search", request)
            if "warning" not in answer:
                return answer
            time.sleep(1)
        sys.exit(f"search for {request.get('text')!r}: {answer['warning']}")


@contextmanager
def serve(program: str, *flags: str, data_dir: Path | None = None, launcher: Sequence[str] = ()) -> Iterator[Node]:
    """Run a node on free loopback ports. Without data_dir, its data is deleted at the end."""
    # Drop the user's SNIPDB_* variables. They configure another node, and could make this node join that node's
    # cluster.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("SNIPDB_")}
    with tempfile.TemporaryDirectory(prefix="snipdb-bench-") as folder:
        log = Path(folder, "log")
        command = [*launcher, program, "serve", "--node-id=bench", "--http-addr=127.0.0.1:0", "--raft-addr=127.0.0.1:0"]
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
