"""Makes the vector store's calls for the table in cmd/internal/test/reach."""

import sys
from typing import Any

import snipdb
from llama_index.core.schema import TextNode
from llama_index.core.vector_stores.types import (
    FilterCondition,
    FilterOperator,
    MetadataFilter,
    MetadataFilters,
    VectorStoreQuery,
)
from reach_protocol import Request, serve

from llama_index_snipdb import OPERATORS, SnipdbVectorStore


def call(docs: snipdb.Collection, request: Request) -> object:
    method = getattr(SnipdbVectorStore(docs), request.method)
    options = request.options
    selection: dict[str, Any] = {}
    if "ids" in options:
        selection["node_ids"] = options.pop("ids")
    if "where" in options:
        where = options.pop("where")
        selection["filters"] = None if where is None else group(where)
    if request.call.endswith("query"):
        return method(VectorStoreQuery(query_embedding=[1.0, 0.0], similarity_top_k=10, **selection), **options)
    if request.call.endswith("add"):
        return method([TextNode(id_=request.id, text="new", embedding=[0.0, 1.0])], **options)
    if request.call.endswith("delete"):
        return method(request.id, **selection, **options)
    return method(**selection, **options)


def group(where: dict[str, Any], joined: FilterCondition = FilterCondition.AND) -> MetadataFilters:
    return MetadataFilters(filters=[condition(*item) for item in where.items()], condition=joined)


def condition(key: str, value: Any) -> MetadataFilter | MetadataFilters:
    if key == "$not":
        return group(value, FilterCondition.NOT)
    if key in ("$and", "$or"):
        return MetadataFilters(filters=[group(one) for one in value], condition=FilterCondition(key[1:]))
    [(name, operand)] = value.items() if isinstance(value, dict) else [("$eq", value)]
    if name == "$exists":
        return MetadataFilter(key=key, value=None, operator=FilterOperator.IS_EMPTY)
    operator = next(operator for operator, own in OPERATORS.items() if own == name)
    return MetadataFilter(key=key, value=operand, operator=operator)


serve(snipdb.Client(sys.argv[1]), call, SnipdbVectorStore)
