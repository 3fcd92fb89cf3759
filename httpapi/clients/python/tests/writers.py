"""Twelve writers, until the standard input ends. Then each of their notes must be there once, and counted once.

Meanwhile consumers keep copies of the notes from the change feed. One knows all nodes and must fail over. The others
know one node each, so that one of them must wait for its node to come back.
"""

import asyncio
import itertools
import os
import sys
import threading
from collections import Counter
from typing import Any

import snipdb

ENDPOINTS = os.environ["SNIPDB_ENDPOINTS"].split(",")
stop = threading.Event()
numbers = itertools.count(1)
written: list[str] = []  # appending is atomic


def text_of(writer: int) -> str:
    return f"note {next(numbers)} of writer {writer}"


def noted(text: str) -> None:
    written.append(text)
    if len(written) % 100 == 0:
        print(len(written), "notes", flush=True)


def count(doc: snipdb.Document) -> dict[str, Any]:
    return {"metadata": {"notes": doc.metadata["notes"] + 1}}


def write(db: snipdb.Client, writer: int) -> None:
    notes = db.collection("notes")
    while not stop.is_set():
        text = text_of(writer)
        notes.put(None, text)
        db.collection("counters").update(f"writer {writer % 3}", count)
        noted(text)


async def write_async(db: snipdb.AsyncClient, writer: int) -> None:
    notes = db.collection("notes")
    while not stop.is_set():
        text = text_of(writer)
        await notes.put(None, text)
        await db.collection("counters").update(f"writer {writer % 3}", count)
        noted(text)


async def run_async() -> None:
    async with snipdb.AsyncClient(ENDPOINTS) as db:
        await asyncio.gather(*(write_async(db, writer) for writer in range(6, 12)))


def mirror(endpoints: list[str], copy: dict[str, str]) -> None:
    with snipdb.Client(endpoints) as db:
        notes = db.collection("notes")
        notes.info()  # from now on, reads find the collection at every node
        for change in notes.changes(follow=True):
            assert change.document, change
            if change.id == "last":
                return
            copy[change.id] = change.document.text


with snipdb.Client(ENDPOINTS) as db:
    counters = db.collection("counters")
    counters.put_many({"id": f"writer {i}", "text": "counts notes", "metadata": {"notes": 0}} for i in range(3))
    failures: list[threading.ExceptHookArgs] = []
    threading.excepthook = failures.append
    threads = [threading.Thread(target=write, args=(db, writer)) for writer in range(6)]
    threads.append(threading.Thread(target=asyncio.run, args=(run_async(),)))
    db.collection("notes").create()
    known = [ENDPOINTS, *([one] for one in ENDPOINTS)]
    copies: list[dict[str, str]] = [{} for _ in known]
    consumers = [threading.Thread(target=mirror, args=args, daemon=True) for args in zip(known, copies, strict=True)]
    for thread in consumers + threads:
        thread.start()
    sys.stdin.read()
    stop.set()
    for thread in threads:
        thread.join()
    assert not failures, failures
    found = Counter(doc.text for doc in db.collection("notes").list(consistency="linearizable"))
    assert found == Counter(written), "notes are missing, or there twice"
    counted = sum(doc.metadata["notes"] for doc in counters.list(consistency="linearizable"))
    assert counted == len(written), f"{counted} of {len(written)} notes were counted"
    db.collection("notes").put("last", "ends the consumers")
    for thread, copy in zip(consumers, copies, strict=True):
        thread.join()
        assert Counter(copy.values()) == found, f"a copy has {len(copy)} of {len(written)} notes: {failures}"
    print("all of", len(written), "notes are there once")
