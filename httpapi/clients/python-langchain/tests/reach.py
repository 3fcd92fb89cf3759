"""Makes the package's calls for the table in cmd/internal/test/reach."""

import sys
from typing import Any

import snipdb
from langchain_core.embeddings import DeterministicFakeEmbedding
from reach_protocol import Request, serve

from langchain_snipdb import SnipdbByteStore, SnipdbChatMessageHistory, SnipdbRecordManager, SnipdbVectorStore


def call(docs: snipdb.Collection, request: Request) -> object:
    keys: Any = request.options.get("ids")
    deletions = {
        "mdelete": lambda: SnipdbByteStore(docs).mdelete(keys),
        "delete_keys": lambda: SnipdbRecordManager("notes", docs).delete_keys(keys),
        "clear": lambda: SnipdbChatMessageHistory(keys[0] if keys else keys, docs).clear(),
    }
    if request.call in deletions:
        return deletions[request.call]()
    method = getattr(SnipdbVectorStore(docs, DeterministicFakeEmbedding(size=2)), request.method)
    options = {"filter" if name == "where" else name: value for name, value in request.options.items()}
    if "search" in request.call:
        return method([1.0, 0.0] if request.call.endswith("by_vector") else "secret", k=10, **options)
    if request.call == "get_by_ids":
        return method(options.pop("ids"), **options)
    if request.call == "add_texts":
        return method(["new"], ids=[request.id], **options)
    return method(**options)


serve(
    snipdb.Client(sys.argv[1]), call, SnipdbVectorStore, SnipdbByteStore, SnipdbRecordManager, SnipdbChatMessageHistory
)
