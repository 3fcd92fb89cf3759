"""Makes the vector store's calls for the table in cmd/internal/test/reach."""

import sys

import snipdb
from langchain_core.embeddings import DeterministicFakeEmbedding
from reach_protocol import Request, serve

from langchain_snipdb import SnipdbVectorStore


def call(docs: snipdb.Collection, request: Request) -> object:
    method = getattr(SnipdbVectorStore(docs, DeterministicFakeEmbedding(size=2)), request.method)
    options = {"filter" if name == "where" else name: value for name, value in request.options.items()}
    if "search" in request.call:
        return method([1.0, 0.0] if request.call.endswith("by_vector") else "secret", k=10, **options)
    if request.call == "get_by_ids":
        return method(options.pop("ids"), **options)
    if request.call == "add_texts":
        return method(["new"], ids=[request.id], **options)
    return method(**options)


serve(snipdb.Client(sys.argv[1]), call, SnipdbVectorStore)
