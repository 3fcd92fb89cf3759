"""Makes the store's and the saver's calls for the table in cmd/internal/test/reach."""

import sys
from typing import Any

import snipdb
from reach_protocol import Request, serve

from langgraph_snipdb import SnipdbSaver, SnipdbStore


def call(docs: snipdb.Collection, request: Request) -> object:
    store = SnipdbStore(docs)
    keys: Any = request.options.get("ids")
    key = keys[0] if keys else keys
    deletions = {
        "batch (delete)": lambda: store.delete(("notes",), key),
        "delete_thread": lambda: SnipdbSaver(docs).delete_thread(key),
        "delete_for_runs": lambda: SnipdbSaver(docs).delete_for_runs(keys),
        "prune": lambda: SnipdbSaver(docs).prune(keys, strategy="delete"),
    }
    if request.call in deletions:
        return deletions[request.call]()
    search = store.asearch if request.method == "abatch" else store.search
    options = {"filter" if name == "where" else name: value for name, value in request.options.items()}
    return search(("notes",), query="secret" if request.call.endswith("(text)") else None, **options)


serve(snipdb.Client(sys.argv[1]), call, SnipdbStore, SnipdbSaver)
