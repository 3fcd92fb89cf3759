"""Makes the vector store's calls for the table in cmd/internal/test/reach."""

import sys
from typing import Any

import snipdb
from llama_index.core.schema import TextNode
from llama_index.core.vector_stores.types import FilterOperator, MetadataFilter, MetadataFilters, VectorStoreQuery
from reach_protocol import Request, serve

from llama_index_snipdb import SnipdbVectorStore


def call(docs: snipdb.Collection, request: Request) -> object:
    method = getattr(SnipdbVectorStore(docs), request.method)
    options = request.options
    selection: dict[str, Any] = {}
    if "ids" in options:
        selection["node_ids"] = options.pop("ids")
    if "where" in options:
        where = options.pop("where")
        selection["filters"] = None if where is None else MetadataFilters(filters=[*map(condition, where.items())])
    if request.call.endswith("query"):
        return method(VectorStoreQuery(query_embedding=[1.0, 0.0], similarity_top_k=10, **selection), **options)
    if request.call.endswith("add"):
        return method([TextNode(id_=request.id, text="new", embedding=[0.0, 1.0])], **options)
    if request.call.endswith("delete"):
        return method(request.id, **selection, **options)
    return method(**selection, **options)


def condition(item: tuple[str, Any]) -> MetadataFilter:
    key, value = item
    if isinstance(value, dict):
        return MetadataFilter(key=key, value=value["$in"], operator=FilterOperator.IN)
    return MetadataFilter(key=key, value=value)


serve(snipdb.Client(sys.argv[1]), call, SnipdbVectorStore)
