"""The store. An item is a document: its value is in the metadata, which filters compare, and its texts are searched."""

import json
import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from hashlib import blake2b
from itertools import takewhile
from typing import Any
from urllib.parse import quote

import snipdb
from langchain_core.runnables import run_in_executor
from langgraph.store.base import (
    BaseStore,
    GetOp,
    IndexConfig,
    Item,
    ListNamespacesOp,
    MatchCondition,
    Op,
    PutOp,
    Result,
    SearchItem,
    SearchOp,
    TTLConfig,
    ensure_embeddings,
    get_text_at_path,
    validate_op_namespace,
)

from ._collections import of_owner, refuse_asynchronous
from ._cuts import compared_fields, fitted, is_cut
from ._namespaces import Namespaces, has_path, path_of

MAX_ID = 256  # bytes
MAX_VALUE = 1_500_000  # bytes of an item as JSON, so that it fits into one write
LONG = 50_000  # bytes; a larger value is stored, and searched, as the document's texts
PART = 250_000  # characters of a text, which has at most 1 MiB
EXCERPT = 200  # characters of an embedded text that a long item stores with the vector
REFRESH = 0.99  # a read extends an item's TTL only if less than this share of it is left, which saves writes


@dataclass
class _Batch:
    """Operations, and the texts among them that this program embeds."""

    ops: list[Op]
    puts: dict[str, PutOp]
    """The last write of each id, with a value as JSON has it."""
    texts: list[str]
    queries: list[str]


class SnipdbStore(BaseStore):
    """Keeps what agents remember beyond a thread.

    Searches compare words, and if the collection has an embedder, also the meaning. `fields` are the parts of a value
    that are searched: all of it, or for example ["text", "notes[*].title"].

    With LangGraph's `index={"embed": …}`, this program makes the vectors, and searches compare only them.
    """

    supports_ttl = True

    def __init__(
        self,
        collection: snipdb.Collection,
        *,
        fields: Sequence[str] = ("$",),
        ttl: TTLConfig | None = None,
        index: IndexConfig | None = None,
    ) -> None:
        refuse_asynchronous(collection)
        self.index_config = index
        self.embeddings = ensure_embeddings(index.get("embed")) if index else None
        self.ttl_config = ttl
        self._docs = collection
        owner = collection.owner
        self._prefix = f".{quote(owner.type, safe='')}/{quote(owner.id, safe='')}/" if owner else ""
        self._fields = (index.get("fields") if index else None) or fields
        info = collection.open(embedder="" if index else None)
        self._cosine = info is not None and info.metric == "cosine"
        self._ambiguous = info is not None and info.ids == "per_owner" and not owner

    def batch(self, ops: Iterable[Op]) -> list[Result]:
        """Run several operations. All reads see the state from before the batch's writes."""
        batch, model = self._prepare(ops), self.embeddings
        vectors = model.embed_documents(batch.texts) if model and batch.texts else []
        return self._run(batch, vectors, [model.embed_query(query) for query in batch.queries if model])

    async def abatch(self, ops: Iterable[Op]) -> list[Result]:
        """Do the same in a thread. Only the embeddings are awaited, because they may have no blocking form."""
        batch, model = self._prepare(ops), self.embeddings
        vectors = await model.aembed_documents(batch.texts) if model and batch.texts else []
        queries = [await model.aembed_query(query) for query in batch.queries if model]
        return await run_in_executor(None, self._run, batch, vectors, queries)

    def _prepare(self, given: Iterable[Op]) -> _Batch:
        ops = list(given)
        for op in ops:
            validate_op_namespace(op)
        puts = {
            self._id(op.namespace, op.key): op._replace(value=snipdb.json_value(op.value))
            for op in ops
            if isinstance(op, PutOp)
        }
        if not self.embeddings:
            return _Batch(ops, puts, [], [])
        texts = dict.fromkeys(text for op in puts.values() if op.value is not None for text in self._texts(op))
        queries = dict.fromkeys(op.query for op in ops if isinstance(op, SearchOp) and op.query)
        return _Batch(ops, puts, [*texts], [*queries])

    def _run(self, batch: _Batch, of_texts: list[list[float]], of_queries: list[list[float]]) -> list[Result]:
        ops, queries = batch.ops, dict(zip(batch.queries, of_queries, strict=True))
        results: list[Result] = [None] * len(ops)
        gets = {i: op for i, op in enumerate(ops) if isinstance(op, GetOp)}
        found = {doc.id: doc for doc in self._get([self._id(op.namespace, op.key) for op in gets.values()])}
        for i, get in gets.items():
            if doc := found.get(self._id(get.namespace, get.key)):
                results[i] = Item(**self._fields_of(doc, refresh=get.refresh_ttl))
        for i, op in enumerate(ops):
            if isinstance(op, SearchOp):
                results[i] = self._search(op, queries.get(op.query or ""))
            elif isinstance(op, ListNamespacesOp):
                results[i] = self._namespaces(op)
        self._put(batch.puts, dict(zip(batch.texts, of_texts, strict=True)))
        return results

    def _id(self, namespace: tuple[str, ...], key: str) -> str:
        """Return an id that no other item has, nor one of another owner. No label is empty or has a dot."""
        id = f"{self._prefix}{'.'.join(namespace)}..{key}"
        return id if len(id.encode()) <= MAX_ID and id.isprintable() else blake2b(id.encode()).hexdigest()

    def _get(self, ids: list[str]) -> list[snipdb.Document]:
        docs = self._docs.get(ids)
        if not self._ambiguous:
            return docs
        # A list of ids finds the documents of all owners, but one id only what _put writes.
        again = map(self._docs.get, {doc.id for doc in docs if doc.owner})
        return [doc for doc in docs if not doc.owner] + [doc for doc in again if doc]

    def _put(self, ops: Mapping[str, PutOp], vectors: Mapping[str, list[float]]) -> None:
        docs = [self._document(id, op, vectors) for id, op in ops.items() if op.value is not None]
        self._docs.delete([id for id, op in ops.items() if op.value is None])
        if len(docs) == 1:
            self._docs.put(**docs[0], wait=None if self.embeddings else "embedded")
        elif docs:
            self._docs.put_many(docs, wait=None if self.embeddings else "embedded")

    def _texts(self, op: PutOp) -> list[str]:
        """Return the parts of a value that are searched."""
        paths = self._fields if op.index is None else op.index or ()
        return [text for path in paths for text in get_text_at_path(op.value, path) if text]

    def _document(self, id: str, op: PutOp, embedded: Mapping[str, list[float]]) -> dict[str, Any]:
        value = dict(op.value or {})
        metadata: dict[str, Any] = {
            # All prefixes of the namespace, so that a search under any of them finds the item.
            "namespaces": [".".join(op.namespace[: i + 1]) for i in range(len(op.namespace))],
            "key": op.key,
            "value": value,
        }
        if has_path(op.namespace):
            metadata["path"] = path_of(op.namespace)
        texts = self._texts(op)
        vectors = [embedded.get(text) for text in texts]
        whole = json.dumps(value, ensure_ascii=False)
        size = len(whole.encode())
        if size > MAX_VALUE:
            raise ValueError(f"the item {op.key!r} has {size} bytes, and may have {MAX_VALUE}. Split it.")
        if size > LONG:
            metadata["value"], metadata["cut"] = fitted(value)
            metadata |= {"long": True} | ({} if texts else {"hidden": True})
            parts = [whole[i : i + PART] for i in range(0, len(whole), PART)]
            if self.embeddings:  # the value's texts come first, and then one for each vector
                metadata["parts"] = len(parts)
                texts, vectors = parts + [text[:EXCERPT] for text in texts], [*(None for _ in parts), *vectors]
            else:
                texts, vectors = parts, [None for _ in parts]
        expires = None
        if op.ttl is not None:
            metadata["ttl"] = op.ttl
            expires = _in(op.ttl)
        return {"id": id, "text": texts, "vectors": vectors, "metadata": metadata, "expires_at": expires}

    def _fields_of(self, doc: snipdb.Document, *, refresh: bool) -> dict[str, Any]:
        """Return the fields of an item, and extend its TTL if it was read."""
        about = doc.metadata
        written = about.get("written_at") or doc.updated_at
        if refresh and "ttl" in about and doc.expires_at and doc.expires_at < _in(about["ttl"] * REFRESH):
            try:
                of_owner(self._docs, doc.owner).update(doc.id, _refreshed)
            except snipdb.Error as error:
                if error.code not in ("not_found", "forbidden"):  # it has expired, or the token only reads
                    raise
        return {
            "namespace": tuple(about["namespaces"][-1].split(".")),
            "key": about["key"],
            "value": _value(doc),
            "created_at": doc.created_at,
            "updated_at": written,
        }

    def _search(self, op: SearchOp, vector: list[float] | None) -> list[SearchItem]:
        if op.limit == 0:
            return []
        wanted = snipdb.json_value(op.filter, "filter", allow_missing=False)
        where: dict[str, Any] = {"namespaces": ".".join(op.namespace_prefix)} if op.namespace_prefix else {}
        if wanted not in (None, {}):
            conditions = _conditions("value", wanted)
            cut = is_cut({*compared_fields(conditions)})
            if not op.query:
                # If no cut item would be on the page or before it, one request is enough.
                docs = self._newest(where | {"$or": [conditions, cut]}, op)
                if not any("long" in doc.metadata and doc.metadata.get("cut") != {} for doc in docs):
                    return self._page(docs, op)
            self._refuse_cut_items(where | cut)
            where |= {"$and": [conditions], "$not": cut}  # such an item may be written meanwhile
        if not op.query:
            return self._page(self._newest(where, op), op)
        where["hidden"] = {"$exists": False}
        query: dict[str, Any] = {"text": op.query} if vector is None else {"vector": vector}
        query["vectors"] = vector is not None and not self._cosine
        hits = self._docs.search(**query, where=where, limit=op.limit, offset=op.offset, group_by="document")
        found = {(doc.owner, doc.id): doc for doc in self._docs.get([hit.id for hit in hits])}
        return [
            SearchItem(**self._fields_of(doc, refresh=op.refresh_ttl), score=_score(hit, vector))
            for hit in hits
            if (doc := found.get((hit.owner, hit.id)))
        ]

    def _newest(self, where: dict[str, Any], op: SearchOp) -> list[snipdb.Document]:
        return list(self._docs.list(where, order="-updated_at", limit=op.offset + op.limit))

    def _page(self, newest: list[snipdb.Document], op: SearchOp) -> list[SearchItem]:
        return [SearchItem(**self._fields_of(doc, refresh=op.refresh_ttl)) for doc in newest[op.offset :]]

    def _refuse_cut_items(self, where: dict[str, Any]) -> None:
        """Raise ValueError for an item that matches `where`, because a search's filter can't be tested on it.

        An item of an older release first gets the metadata that it would get today, which is usually complete.
        """
        for doc in self._docs.list(where, texts=False):
            docs = of_owner(self._docs, doc.owner)
            key = doc.metadata["key"]
            if "cut" not in doc.metadata:
                try:
                    docs.update(doc.id, _refitted)
                except snipdb.Error as error:
                    if error.code != "not_found":
                        error.add_note(
                            f"An older release has stored {key!r}. Repeat the search with a token that writes."
                        )
                        raise
            if docs.get([doc.id], where=where, texts=False):
                raise ValueError(
                    f"the filter names a field of the item {key!r} that is too long or too deeply nested to compare. "
                    "Filter by other fields, or split the item"
                )

    def _namespaces(self, op: ListNamespacesOp) -> list[tuple[str, ...]]:
        conditions = op.match_conditions or ()
        prefixes = [tuple(takewhile("*".__ne__, c.path)) for c in conditions if c.match_type == "prefix"]
        prefix = max(prefixes, key=len, default=())
        where = {"namespaces": ".".join(prefix)} if prefix else {}

        found: set[tuple[str, ...]] = set()
        with_path = Namespaces(self._docs, where)
        for namespace in with_path:
            if all(_matches(namespace, c) for c in conditions):
                found.add(namespace[: op.max_depth])
                if len(found) >= op.offset + op.limit:
                    break
                if op.max_depth is not None and len(namespace) >= op.max_depth:
                    with_path.skip(namespace[: op.max_depth])
        for doc in self._docs.list({**where, "key": {"$exists": True}, "path": {"$exists": False}}, texts=False):
            namespace = tuple(doc.metadata["namespaces"][-1].split("."))
            if all(_matches(namespace, c) for c in conditions):
                found.add(namespace[: op.max_depth])
        return sorted(found)[op.offset : op.offset + op.limit]


def _score(hit: snipdb.Hit, vector: list[float] | None) -> float:
    """Return snipdb's relevance, or for the program's own vectors the cosine, as LangGraph's stores do."""
    if vector is None:
        return hit.relevance
    if hit.vector is None:  # the metric is the cosine
        return hit.score
    return sum(a * b for a, b in zip(vector, hit.vector, strict=True)) / (math.hypot(*vector) * math.hypot(*hit.vector))


def _in(minutes: float) -> datetime:
    return datetime.now(UTC) + timedelta(minutes=minutes)


def _refreshed(doc: snipdb.Document) -> dict[str, Any]:
    written = doc.metadata.get("written_at") or doc.updated_at
    return {"expires_at": _in(doc.metadata["ttl"]), "metadata": {"written_at": written}}


def _value(doc: snipdb.Document) -> Any:
    about = doc.metadata
    return json.loads("".join(doc.texts[: about.get("parts")])) if "long" in about else about["value"]


def _refitted(doc: snipdb.Document) -> dict[str, Any] | None:
    if "cut" in doc.metadata or "long" not in doc.metadata:  # it was written again meanwhile
        return None
    value, cut = fitted(_value(doc))
    return {"metadata": {"value": value, "cut": cut, "written_at": doc.metadata.get("written_at") or doc.updated_at}}


def _conditions(field: str, wanted: object) -> dict[str, Any]:
    """Translate a filter on a field. snipdb has LangGraph's operators, and names nested fields with dots."""
    if not isinstance(wanted, dict) or not wanted:
        raise ValueError(f"the filter on {field} needs a dict with at least one condition, not {wanted!r:.100}")
    parts: list[dict[str, Any]] = []
    comparisons = {}
    for name, operand in wanted.items():
        if name in ("$and", "$or"):
            if not isinstance(operand, list) or not operand:
                raise ValueError(f"{name} needs a list with at least one filter, not {operand!r:.100}")
            parts.append({name: [_conditions(field, one) for one in operand]})
        elif name == "$not":
            parts.append({name: _conditions(field, operand)})
        elif name.startswith("$"):
            if field == "value":
                raise ValueError(f"a filter has the names of fields, $and, $or and $not, but not {name}")
            comparisons[name] = operand  # the nodes refuse an unknown operator
        elif "." in name:  # LangGraph means a key with a dot, which snipdb's filters can't name
            raise ValueError(f"a filter's key can't have a dot, as in {name!r:.100}; for a nested field, nest dicts")
        else:
            path = f"{field}.{name}"
            parts.append(_conditions(path, operand) if isinstance(operand, dict) else {path: operand})
    if comparisons:
        parts.append({field: comparisons})
    return parts[0] if len(parts) == 1 else {"$and": parts}


def _matches(namespace: tuple[str, ...], condition: MatchCondition) -> bool:
    path = condition.path
    part = namespace[: len(path)] if condition.match_type == "prefix" else namespace[-len(path) :]
    return len(part) == len(path) and all(want in ("*", have) for want, have in zip(path, part, strict=True))
