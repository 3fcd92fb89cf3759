"""Makes the store's searches for the table in cmd/internal/test/reach."""

import sys

import snipdb
from reach_protocol import Request, serve

from langgraph_snipdb import SnipdbStore


def call(docs: snipdb.Collection, request: Request) -> object:
    store = SnipdbStore(docs)
    search = store.asearch if request.method == "abatch" else store.search
    options = {"filter" if name == "where" else name: value for name, value in request.options.items()}
    return search(("notes",), query="secret" if request.call.endswith("(text)") else None, **options)


serve(snipdb.Client(sys.argv[1]), call, SnipdbStore)
