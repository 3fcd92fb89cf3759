"""The store. An item is a document: its value is in the metadata, which filters compare, and its texts are searched."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from hashlib import blake2b
from typing import Any
from urllib.parse import quote

import snipdb
from langchain_core.runnables import run_in_executor
from langgraph.store.base import (
    BaseStore,
    GetOp,
    Item,
    ListNamespacesOp,
    MatchCondition,
    Op,
    PutOp,
    Result,
    SearchItem,
    SearchOp,
    TTLConfig,
    get_text_at_path,
    validate_op_namespace,
)

MAX_ID = 256  # bytes
MAX_VALUE = 1_500_000  # bytes of an item as JSON, so that it fits into one write
LONG = 50_000  # bytes; a larger value doesn't fit into the metadata
PART = 250_000  # characters of a text, which has at most 1 MiB
REFRESH = 0.99  # a read extends an item's TTL only if less than this share of it is left, which saves writes


class SnipdbStore(BaseStore):
    """Keeps what agents remember beyond a thread.

    Searches compare words, and if the collection has an embedder, also the meaning. `fields` are the parts of a value
    that are searched: all of it, or for example ["text", "notes[*].title"].
    """

    supports_ttl = True

    def __init__(
        self,
        collection: snipdb.Collection,
        *,
        fields: Sequence[str] = ("$",),
        ttl: TTLConfig | None = None,
    ) -> None:
        self.ttl_config = ttl
        self._docs = collection
        owner = collection.owner
        self._prefix = f".{quote(owner.type, safe='')}/{quote(owner.id, safe='')}/" if owner else ""
        self._fields = fields
        collection.create()

    def batch(self, ops: Iterable[Op]) -> list[Result]:
        """Run several operations. All reads see the state from before the batch's writes."""
        ops = list(ops)
        for op in ops:
            validate_op_namespace(op)
        results: list[Result] = [None] * len(ops)
        gets = {i: op for i, op in enumerate(ops) if isinstance(op, GetOp)}
        found = {doc.id: doc for doc in self._docs.get([self._id(op.namespace, op.key) for op in gets.values()])}
        for i, op in gets.items():
            if doc := found.get(self._id(op.namespace, op.key)):
                results[i] = Item(**self._fields_of(doc, refresh=op.refresh_ttl))
        for i, op in enumerate(ops):
            if isinstance(op, SearchOp):
                results[i] = self._search(op)
            elif isinstance(op, ListNamespacesOp):
                results[i] = self._namespaces(op)
        self._put({self._id(op.namespace, op.key): op for op in ops if isinstance(op, PutOp)})
        return results

    async def abatch(self, ops: Iterable[Op]) -> list[Result]:
        """Do the same in a thread."""
        return await run_in_executor(None, self.batch, ops)

    def _id(self, namespace: tuple[str, ...], key: str) -> str:
        """Return an id that no other item has, nor one of another owner. No label is empty or has a dot."""
        id = f"{self._prefix}{'.'.join(namespace)}..{key}"
        return id if len(id.encode()) <= MAX_ID and id.isprintable() else blake2b(id.encode()).hexdigest()

    def _put(self, ops: Mapping[str, PutOp]) -> None:
        self._docs.delete([id for id, op in ops.items() if op.value is None])
        docs = [self._document(id, op) for id, op in ops.items() if op.value is not None]
        if len(docs) == 1:
            self._docs.put(**docs[0], wait="embedded")
        elif docs:
            self._docs.put_many(docs, wait="embedded")

    def _document(self, id: str, op: PutOp) -> dict[str, Any]:
        value = dict(op.value or {})
        paths = self._fields if op.index is None else op.index or ()
        metadata: dict[str, Any] = {
            # All prefixes of the namespace, so that a search under any of them finds the item.
            "namespaces": [".".join(op.namespace[: i + 1]) for i in range(len(op.namespace))],
            "key": op.key,
            "value": value,
        }
        texts = [text for path in paths for text in get_text_at_path(value, path) if text]
        whole = json.dumps(value, ensure_ascii=False)
        size = len(whole.encode())
        if size > MAX_VALUE:
            raise ValueError(f"the item {op.key!r} has {size} bytes, and may have {MAX_VALUE}. Split it.")
        if size > LONG:
            metadata |= {"value": _short(value), "long": True} | ({} if texts else {"hidden": True})
            texts = [whole[i : i + PART] for i in range(0, len(whole), PART)]
        expires = None
        if op.ttl is not None:
            metadata["ttl"] = op.ttl
            expires = _in(op.ttl)
        return {"id": id, "text": texts, "metadata": metadata, "expires_at": expires}

    def _fields_of(self, doc: snipdb.Document, *, refresh: bool) -> dict[str, Any]:
        """Return the fields of an item, and extend its TTL if it was read."""
        about = doc.metadata
        written = about.get("written_at") or doc.updated_at
        if refresh and "ttl" in about and doc.expires_at and doc.expires_at < _in(about["ttl"] * REFRESH):
            try:
                self._docs.update(doc.id, _refreshed)
            except snipdb.Error as error:
                if error.code != "not_found":  # it has expired
                    raise
        return {
            "namespace": tuple(about["namespaces"][-1].split(".")),
            "key": about["key"],
            "value": json.loads("".join(doc.texts)) if "long" in about else about["value"],
            "created_at": doc.created_at,
            "updated_at": written,
        }

    def _search(self, op: SearchOp) -> list[SearchItem]:
        where = _conditions("value", op.filter or {})
        if op.namespace_prefix:
            where["namespaces"] = ".".join(op.namespace_prefix)
        if not op.query:
            docs = list(self._docs.list(where, order="-updated_at", limit=op.offset + op.limit))[op.offset :]
            return [SearchItem(**self._fields_of(doc, refresh=op.refresh_ttl)) for doc in docs]
        where["hidden"] = {"$exists": False}
        hits = self._docs.search(
            op.query, where=where, limit=op.limit, offset=op.offset, group_by="document", syntax="plain"
        )
        scores = {hit.id: hit.score for hit in hits}
        return [
            SearchItem(**self._fields_of(doc, refresh=op.refresh_ttl), score=scores[doc.id])
            for doc in self._docs.get(scores)
        ]

    def _namespaces(self, op: ListNamespacesOp) -> list[tuple[str, ...]]:
        conditions = op.match_conditions or ()
        prefixes = [".".join(c.path) for c in conditions if c.match_type == "prefix" and "*" not in c.path]
        where = {"$and": [{"namespaces": prefix} for prefix in prefixes]} if prefixes else None
        names = {doc.metadata["namespaces"][-1] for doc in self._docs.list(where, texts=False)}
        namespaces = (tuple(name.split(".")) for name in names)
        matching = {name[: op.max_depth] for name in namespaces if all(_matches(name, c) for c in conditions)}
        return sorted(matching)[op.offset : op.offset + op.limit]


def _in(minutes: float) -> datetime:
    return datetime.now(UTC) + timedelta(minutes=minutes)


def _refreshed(doc: snipdb.Document) -> dict[str, Any]:
    written = doc.metadata.get("written_at") or doc.updated_at
    return {"expires_at": _in(doc.metadata["ttl"]), "metadata": {"written_at": written}}


def _short(value: dict[str, Any]) -> dict[str, Any]:
    """Return the part of a long value that filters compare."""
    return {name: field for name, field in value.items() if len(json.dumps(field)) <= LONG / max(len(value), 50)}


def _conditions(field: str, wanted: Mapping[str, Any]) -> dict[str, Any]:
    """Return a filter of snipdb. It has the operators of LangGraph's, and names nested fields with dots."""
    where: dict[str, Any] = {}
    for name, value in wanted.items():
        nested = isinstance(value, Mapping) and not any(key.startswith("$") for key in value)
        where |= _conditions(f"{field}.{name}", value) if nested else {f"{field}.{name}": value}
    return where


def _matches(namespace: tuple[str, ...], condition: MatchCondition) -> bool:
    path = condition.path
    part = namespace[: len(path)] if condition.match_type == "prefix" else namespace[-len(path) :]
    return len(part) == len(path) and all(want in ("*", have) for want, have in zip(path, part, strict=True))
