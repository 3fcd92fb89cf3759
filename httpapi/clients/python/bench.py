"""Measures this client's overhead per search, compared with the same call in plain httpx.

python bench.py http://127.0.0.1:8001
"""

import statistics
import sys
import time
from collections.abc import Callable

import httpx

import snipdb

ROUNDS = 3000


def timed(call: Callable[[], object]) -> float:
    begin = time.perf_counter()
    call()
    return 1000 * (time.perf_counter() - begin)


def main(endpoint: str) -> None:
    with snipdb.Client(endpoint) as db, httpx.Client(base_url=endpoint) as http:
        notes = db.collection("bench")
        notes.put_many({"id": f"n{i}", "text": f"note {i} about leaders", "metadata": {"i": i}} for i in range(1000))
        body = {"text": "leaders", "limit": 5}
        calls = {
            "httpx": lambda: http.post("/v1/collections/bench/search", json=body).json()["hits"],
            "snipdb": lambda: notes.search("leaders", limit=5),
        }
        took: dict[str, list[float]] = {name: [] for name in calls}
        for _ in range(ROUNDS):  # in turns, because the machine may get busier
            for name, call in calls.items():
                took[name].append(timed(call))
    medians = {name: statistics.median(times) for name, times in took.items()}
    print(", ".join(f"{name} {median:.3f} ms" for name, median in medians.items()))
    print(f"difference: {medians['snipdb'] - medians['httpx']:.3f} ms")


if __name__ == "__main__":
    main(sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:8001")
