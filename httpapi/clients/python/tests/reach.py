"""Makes the client's calls for the table in cmd/internal/test/reach."""

import sys
from typing import Any

from reach_protocol import Request, serve

import snipdb


def call(docs: Any, request: Request) -> object:
    method = getattr(docs, request.method)
    options = request.options
    if request.call == "put_many":
        return method([{"id": request.id, "text": "new", **options}])
    if request.call == "batch":
        return method([{"op": "delete", "id": request.id, **options}])
    others: dict[str, dict[str, object]] = {
        "search": {"text": "secret"},
        "count_by": {"field": "marker"},
        "get": {"ids": request.id},
        "update_many": {"metadata": {"new": 1}},
        "remember": {"id": request.id, "text": "new", "wait": None},
        "put": {"id": request.id, "text": "new"},
        "update": {"id": request.id, "change": {"title": "new"}},
        "update (function)": {"id": request.id, "change": lambda _: {"text": "new"}},
        "append": {"id": request.id, "text": "new"},
        "put_file": {"file": request.file},
        "put_folder": {"folder": request.file.parent},
    }
    return method(**others.get(request.call, {}), **options)


if sys.argv[2] == "async":
    serve(snipdb.AsyncClient(sys.argv[1]), call, snipdb.AsyncClient, snipdb.AsyncCollection)
else:
    serve(snipdb.Client(sys.argv[1]), call, snipdb.Client, snipdb.Collection)
