"""Four writers on one node, until the standard input ends. Each checks its points after every write."""

import itertools
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from qdrant_client import QdrantClient
from qdrant_client.http import models

client = QdrantClient(url=sys.argv[1], timeout=30)
stop = threading.Event()
rounds = itertools.count(1)


def write(writer: int) -> None:
    own = models.Filter(must=models.FieldCondition(key="writer", match=models.MatchValue(value=writer)))
    for n in itertools.count(1):
        if stop.is_set():
            return
        point = models.PointStruct(id=writer * 10**6 + n, vector=[n, 1], payload={"writer": writer})
        client.upsert("notes", [point])
        client.set_payload("notes", {"n": n}, [point.id])
        assert client.count("notes", own).count == n
        best = client.query_points("notes", [1, 0], query_filter=own, limit=1).points[0]
        assert best.payload == {"writer": writer, "n": n}
        if (done := next(rounds)) % 20 == 0:
            print(done, "points", flush=True)


def stop_at_end_of_input() -> None:
    sys.stdin.read()
    stop.set()


client.create_collection("notes", models.VectorParams(size=2, distance="Dot"))
threading.Thread(target=stop_at_end_of_input, daemon=True).start()
with ThreadPoolExecutor() as pool:
    writers = [pool.submit(write, writer) for writer in range(4)]
    for future in writers:
        future.add_done_callback(lambda _: stop.set())  # one failure ends all
for future in writers:
    future.result()
