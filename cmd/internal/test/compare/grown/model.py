"""A model server that costs next to nothing, so that a measurement shows the node's own work."""

import json
import random
import threading
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from data import DIMENSION

_random = random.Random(1)
VECTORS = [json.dumps([round(_random.gauss(0, 0.05), 4) for _ in range(DIMENSION)]) for _ in range(100)]


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        texts = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["input"]
        vectors = (VECTORS[zlib.crc32(text.encode()) % len(VECTORS)] for text in texts)
        items = ",".join(f'{{"index":{n},"embedding":{vector}}}' for n, vector in enumerate(vectors))
        body = f'{{"data":[{items}]}}'.encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


class _Server(ThreadingHTTPServer):
    def handle_error(self, *_: object) -> None:
        """Say nothing when a killed node drops its connections."""


@contextmanager
def mock_model(folder: Path) -> Iterator[str]:
    """Run the server, and yield the flag that makes it a node's default embedder."""
    with _Server(("127.0.0.1", 0), _Handler) as server:
        url = f"http://127.0.0.1:{server.server_port}/v1/embeddings"
        embedders = {"mock": {"url": url, "model": "mock", "dimensions": DIMENSION}}
        config = folder / "model.yaml"
        config.write_text(json.dumps({"default-embedder": "mock", "embedders": embedders}))
        serving = threading.Thread(target=server.serve_forever)
        serving.start()
        try:
            yield f"--config={config}"
        finally:
            server.shutdown()
            serving.join()
