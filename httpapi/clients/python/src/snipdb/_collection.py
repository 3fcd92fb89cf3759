"""The operations of a collection, as sans-I/O generators. Collection and AsyncCollection wrap them."""

from __future__ import annotations

import json
import math
import random
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from time import monotonic
from typing import Any, Literal, TypeAlias

from ._calls import Callback, Reply, Request, Sleep, Steps, new_id, quoted, to_json
from ._cluster import Cluster
from ._data import Document, Hits, Owner, Vector, as_list, document, hit, owner_json, snippets, to_base64
from ._errors import Error, PutManyError
from ._import import TOO_LARGE, Import
from ._update_queue import UpdateTicket

Documents: TypeAlias = list[Document]
Where: TypeAlias = Mapping[str, Any]
Consistency: TypeAlias = Literal["session", "local", "linearizable"]
Vectors: TypeAlias = Vector | Sequence[Vector | None]
Given: TypeAlias = Mapping[str, Any] | Document | tuple[str, str]

PUT_FIELDS = {"text", "title", "metadata", "vectors", "model", "owner", "created_at", "expires_at"}

MAX_PAGE = 1000  # documents of a listing

# One request for documents by id. Proxies refuse a first line of more than 8 KiB.
MAX_IDS = 1000
MAX_IDS_BYTES = 6000

# A document that doesn't fit into one write is written in parts of about this size.
PART_BYTES = 1 << 20


class Calls:
    """The calls of a collection."""

    def __init__(
        self, cluster: Cluster, name: str, owner: Sequence[str] | None, settings: Mapping[str, object]
    ) -> None:
        self._cluster = cluster
        self._path = f"/v1/collections/{quoted(name)}"
        self._settings = {key: value for key, value in settings.items() if value is not None}
        self.owner = Owner(*owner_json(owner).values()) if owner else None

    def create(self) -> Steps[None]:
        """Create the collection if there is none, or give it the settings. The first write does that, too."""
        yield from self._settle()

    def put(
        self,
        id: str | None,
        text: str | Iterable[str],
        *,
        title: str | None = None,
        metadata: Mapping[str, Any] | None = None,
        vectors: Vectors | None = None,
        model: str | None = None,
        owner: Sequence[str] | None = None,
        created_at: datetime | None = None,
        expires_at: datetime | None = None,
        wait: Literal["embedded"] | None = None,
        new: bool = False,
    ) -> Steps[Document]:
        """Create or replace a document with one text, or with several that are searched separately.

        Without an id it gets a new one. With wait="embedded", searches by meaning find it when this returns. If
        the call times out first, or the collection has no embedder, the write is still stored, and `embedded` of the
        result is false. With new=True nothing is replaced: if the document exists, the error is "already_exists".
        """
        body = self._input(
            text, title=title, metadata=metadata, vectors=vectors, model=model, owner=owner,
            created_at=created_at, expires_at=expires_at,
        )  # fmt: skip
        query = {"wait": wait} if wait else None
        return (yield from self._put(new_id() if id is None else id, body, query=query, new=new))

    def append(
        self,
        id: str,
        text: str | Iterable[str],
        *,
        vectors: Vectors | None = None,
        model: str | None = None,
        wait: Literal["embedded"] | None = None,
    ) -> Steps[None]:
        """Add texts to the end of a document. Concurrent appends are safe: none is lost."""
        if self.owner and (yield from self.get(id, vectors=False, consistency=None)) is None:
            raise _missing(id)
        body = {"snippets": snippets(as_list(text), vectors, model)}
        yield from self._write("POST", f"{_doc(id)}/snippets", body, query={"wait": wait} if wait else None)

    def put_many(
        self, documents: Iterable[Given] | AsyncIterable[Given], *, wait: Literal["embedded"] | None = None
    ) -> Steps[list[str]]:
        """Put any number of documents, and return their ids.

        Each is a mapping with the parameters of put, such as {"id": "n1", "text": "…"}, a line of an export, a
        Document, or an id and a text. A refused document doesn't stop the others: PutManyError lists it after
        they are stored. AsyncClient also takes an asynchronous iterable.
        """
        yield from self._prepare()
        embedder = wait and (yield from self._embedder())
        request = Import(self._path)
        ids: list[str] = []

        def add(some: Iterable[Given]) -> Steps[None]:
            for given in some:
                id, line = self._line(given)
                if request.full(line):
                    yield from self._send(request, embedder)
                request.add(id, line)
                ids.append(id)

        if isinstance(documents, AsyncIterable):
            coming = aiter(documents)
            while some := (yield Callback(_some, coming)):
                yield from add(some)
        else:
            yield from add(documents)
        yield from self._send(request, embedder)
        if request.refused:
            raise PutManyError(request.refused)
        return ids

    def get(self, ids: str | Iterable[str], vectors: bool, consistency: Consistency | None) -> Steps[Any]:  # noqa: FBT001
        """Return the document with an id, or None; of several ids, a list of the documents that exist."""
        query = {**_vectors(vectors), **_level(consistency)}
        if isinstance(ids, str):
            try:
                found = document((yield from self._read(_doc(ids), query)))
            except Error as error:
                if error.code == "not_found":
                    return None
                raise
            return found if self.owner in (None, found.owner) else None
        documents: list[Document] = []
        for some in _portions(as_list(ids)):
            portion = query | {"id": some, "with_snippets": "true"}
            while True:
                page = yield from self._read("/docs", portion)
                documents += map(document, page["items"])
                if "next_cursor" not in page:
                    break
                portion["cursor"] = page["next_cursor"]
        return [found for found in documents if self.owner in (None, found.owner)]

    def delete(
        self,
        ids: str | Iterable[str] | None = None,
        *,
        where: Where | None = None,
        owner: Sequence[str] | None = None,
    ) -> Steps[int]:
        """Delete documents by their ids, or all that match a filter, and return how many there were.

        All documents of an owner are deleted if the call names the owner, and no filter.
        """
        if (ids is None) == (where is None and owner is None):
            raise ValueError("say which documents to delete: ids, or where, or owner")
        if ids is None:
            query = self._filter(where, owner)
            if where is not None:
                query["filter"] = to_json(where)  # the nodes refuse an empty one
            return (yield from self._delete(query))
        deleted = 0
        for some in _portions(as_list(ids)):
            if self.owner:  # don't delete other owners' documents
                query = {"id": some, **_level("linearizable")}
                page = yield from self._read("/docs", query)
                some = [raw["id"] for raw in page["items"] if document(raw).owner == self.owner]  # noqa: PLW2901
            if some:
                deleted += yield from self._delete({"id": some})
        return deleted

    def search(
        self,
        text: str | None = None,
        *,
        vector: Vector | None = None,
        where: Where | None = None,
        limit: int | None = None,
        offset: int | None = None,
        min_similarity: float | None = None,
        owners: Iterable[Sequence[str]] | None = None,
        ids: Iterable[str] | None = None,
        updated_since: datetime | None = None,
        updated_before: datetime | None = None,
        created_since: datetime | None = None,
        created_before: datetime | None = None,
        mode: Literal["text", "vector", "hybrid"] | None = None,
        syntax: Literal["operators", "plain"] | None = None,
        fusion: Literal["relative", "dbsf", "rrf"] | None = None,
        alpha: float | None = None,
        diversity: float | None = None,
        group_by: Literal["document"] | None = None,
        approximate: bool = False,
        exact: bool = False,
        highlight: bool = False,
        vectors: bool = False,
        consistency: Consistency | None = None,
    ) -> Steps[Hits]:
        """Find texts by words, by meaning, or by both, best first. openapi.json explains each parameter."""
        if not isinstance(text, str | None):
            raise TypeError(f"search for a text, or for vector=…, not for {type(text).__name__}")
        if owners is None and self.owner:
            owners = [self.owner]
        body: dict[str, Any] = {
            "text": text,
            "vector_base64": None if vector is None else to_base64(vector),
            "filter": where or None,
            "limit": limit,
            "offset": offset,
            "min_similarity": min_similarity,
            "owners": None if owners is None else [owner_json(owner) for owner in owners],
            "ids": None if ids is None else as_list(ids),
            "updated_since": updated_since,
            "updated_before": updated_before,
            "created_since": created_since,
            "created_before": created_before,
            "mode": mode,
            "syntax": syntax,
            "fusion": fusion,
            "alpha": alpha,
            "diversity": diversity,
            "group_by": group_by,
            "approximate": approximate or None,
            "exact": exact or None,
            "highlight": highlight or None,
            "with_embeddings": vectors or None,
            "embeddings_base64": vectors or None,
        }
        body = {name: value for name, value in body.items() if value is not None}
        result = yield from self._read("/search", _level(consistency), body)
        hits = Hits(map(hit, result["hits"]))
        hits.warning = result.get("warning", "")
        hits.exact = result.get("exact", True)
        return hits

    def update(self, id: str, change: Callable[[Document], Any]) -> Steps[Document]:
        """Change a document with a function, which is called again after a concurrent change.

        The function gets the document and returns what to change: {"metadata": {…}}, which is merged into the old
        one (a None removes a field), or "title", "text", "vectors", "expires_at". None: leave it as it is. What the
        function changes in its own copy isn't stored.
        """
        deadline = monotonic() + self._cluster.timeout
        ticket = UpdateTicket(self._path + _doc(id), deadline)
        pause = 0.001
        try:
            while True:
                yield from ticket.wait()
                old: Document | None = yield from self.get(id, vectors=False, consistency=None)
                if old is None:
                    raise _missing(id)
                changes = yield Callback(change, old)
                if isinstance(changes, Document):
                    raise TypeError('return what to change, such as {"metadata": {…}}, and not the document')
                if not changes:
                    return old
                try:
                    return (yield from self._change(old, dict(changes)))
                except Error as error:
                    if error.code != "revision_mismatch" or monotonic() > deadline:
                        raise
                ticket.enqueue()
                yield Sleep(random.uniform(0, pause))  # jitter, so that competing updates don't collide again
                pause = min(2 * pause, 0.1)
        finally:
            ticket.leave()

    def list(
        self,
        where: Where | None = None,
        *,
        order: Literal["id", "-id", "created_at", "-created_at", "updated_at", "-updated_at"] | None = None,
        owner: Sequence[str] | None = None,
        updated_since: datetime | None = None,
        updated_before: datetime | None = None,
        limit: int | None = None,
        texts: bool = True,
        vectors: bool = False,
        consistency: Consistency | None = None,
    ) -> Iterator[Steps[Iterable[Document]]]:
        """Go through all documents that match a filter. Without texts it is quicker."""
        query = self._filter(where, owner, updated_since, updated_before)
        query |= {"order": order} if order else {}
        query |= {"with_snippets": "true", **_vectors(vectors)} if texts or vectors else {}
        query |= _level(consistency)

        left = math.inf if limit is None else limit
        more = True

        def page() -> Steps[Iterable[Document]]:
            nonlocal left, more
            query["limit"] = min(left, MAX_PAGE)
            result = yield from self._read("/docs", query)
            left -= len(result["items"])
            more = "next_cursor" in result
            query["cursor"] = result.get("next_cursor")
            return map(document, result["items"])

        while more and left > 0:
            yield page()

    def count(
        self,
        where: Where | None = None,
        *,
        owner: Sequence[str] | None = None,
        updated_since: datetime | None = None,
        updated_before: datetime | None = None,
        consistency: Consistency | None = None,
    ) -> Steps[int]:
        """Count the documents that match a filter."""
        query = self._filter(where, owner, updated_since, updated_before) | _level(consistency)
        result = yield from self._read("/count", query)
        if not result["exact"]:
            raise Error(
                f"only {result['documents']} documents could be counted in time. Give the client a longer timeout.",
                code="timeout",
            )
        return int(result["documents"])

    # Helpers of the operations above.

    def _read(self, path: str, query: dict[str, Any], body: object = None) -> Steps[Any]:
        request = Request("GET" if body is None else "POST", self._path + path, query=query, body=body)
        reply = yield from self._cluster.call(request)
        return json.loads(reply.body)

    def _write(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        query: dict[str, Any] | None = None,
        revision: int = 0,
        new: bool = False,
    ) -> Steps[Reply]:
        request = Request(method, self._path + path, query=query, body=body, write=True)
        if revision:
            request.headers["If-Match"] = f'"{revision}"'
        if new:
            request.headers["If-None-Match"] = "*"
        yield from self._prepare()
        return (yield from self._cluster.call(request))

    def _settle(self) -> Steps[Reply]:
        return self._cluster.call(Request("PUT", self._path, body=self._settings, write=True))

    def _prepare(self) -> Steps[None]:
        """Before the first write, create the collection with its settings, or apply them if it exists."""
        key = repr((self._path, self._settings))
        if self._settings and key not in self._cluster.prepared:
            yield from self._settle()
            self._cluster.prepared.add(key)

    def _embedder(self) -> Steps[str]:
        """Return the name of the collection's embedder. This request is allowed to every token that may write."""
        reply = yield from self._settle()
        return json.loads(reply.body).get("embedder", "")  # type: ignore[no-any-return]

    def _put(
        self,
        id: str,
        body: dict[str, Any],
        *,
        query: dict[str, Any] | None = None,
        revision: int = 0,
        new: bool = False,
    ) -> Steps[Document]:
        """Put a document. One that is too large for a write is written in several."""
        path, texts = _doc(id), body["snippets"]
        try:
            reply = yield from self._write("PUT", path, body, query=query, revision=revision, new=new)
        except Error as error:
            first, *more = _parts(texts)
            if error.code not in TOO_LARGE or not more:
                raise
            body = body | {"snippets": first}
            reply = yield from self._write("PUT", path, body, query=query, revision=revision, new=new)
            for part in more:
                revision = json.loads(reply.body)["revision"]  # so that two writers' texts can't be mixed
                reply = yield from self._write(
                    "POST", f"{path}/snippets", {"snippets": part}, query=query, revision=revision
                )
        stored = document(json.loads(reply.body))
        stored.texts = [text["content"] for text in texts]
        stored.embedded = all("vector_base64" in text for text in texts) or (bool(query) and reply.status != 202)
        return stored

    def _send(self, request: Import, embedder: str | None) -> Steps[None]:
        """Send the lines of an import."""
        ids = [id for id, _ in [*request.lines, *request.too_large]]
        yield from request.send(self._cluster)
        for id, line in request.too_large:
            body = json.loads(line)
            del body["id"]
            try:
                yield from self._put(id, body)
            except Error as error:
                error.id = id
                request.refused.append(error)
        request.too_large.clear()
        if embedder:
            yield from self._until_embedded(ids)

    def _until_embedded(self, ids: Iterable[str]) -> Steps[None]:
        deadline = monotonic() + self._cluster.timeout
        while monotonic() < deadline:
            found = yield from self.get(ids, vectors=False, consistency=None)
            ids = [one.id for one in found if one.texts and not one.embedded]
            if not ids:
                # Other nodes may not have the vectors yet. Later reads must.
                newest = Request("GET", self._path + "/docs", query={"limit": 1, **_level("linearizable")})
                newest.advances_session = True
                yield from self._cluster.call(newest)
                return
            yield Sleep(0.05)

    def _change(self, old: Document, changes: dict[str, Any]) -> Steps[Document]:
        unknown = changes.keys() - {"metadata", "title", "text", "vectors", "model", "expires_at"}
        if unknown:
            raise ValueError(f"an update can't change {', '.join(sorted(unknown))}")
        if "text" not in changes and "vectors" not in changes:
            reply = yield from self._write("PATCH", _doc(old.id), changes, revision=old.revision)
            new = document(json.loads(reply.body))
            new.texts, new.embedded = old.texts, old.embedded
            return new
        kept = {"text": old.texts, "title": old.title, "owner": old.owner, "expires_at": old.expires_at}
        metadata = _merged(old.metadata, changes.pop("metadata", {}))
        body = self._input(**{**kept, **changes, "metadata": metadata})
        return (yield from self._put(old.id, body, revision=old.revision))

    def _input(
        self,
        text: str | Iterable[str],
        *,
        title: str | None = None,
        metadata: Mapping[str, Any] | None = None,
        vectors: Vectors | None = None,
        model: str | None = None,
        owner: Sequence[str] | None = None,
        created_at: datetime | None = None,
        expires_at: datetime | None = None,
    ) -> dict[str, Any]:
        owner = owner or self.owner
        fields = {
            "title": title,
            "metadata": metadata,
            "snippets": snippets(as_list(text), vectors, model),
            "owner": owner_json(owner) if owner else None,
            "created_at": created_at,
            "expires_at": expires_at,
        }
        return {name: value for name, value in fields.items() if value is not None}

    def _line(self, given: Given) -> tuple[str, bytes]:
        if isinstance(given, Document):
            fields: dict[str, Any] = {
                "id": given.id,
                "text": given.texts,
                "title": given.title,
                "metadata": given.metadata,
                "vectors": given.vectors,
                "owner": given.owner,
                "created_at": given.created_at,
                "expires_at": given.expires_at,
            }
        elif isinstance(given, Mapping):
            fields = dict(given)
        elif isinstance(given, str) or len(pair := tuple(given)) != 2:
            raise ValueError(f'a document is {{"id": …, "text": …}}, or an id and a text, not {given!r}')
        else:
            fields = dict(zip(("id", "text"), pair, strict=True))
        id = fields.pop("id", None)
        id = new_id() if id is None else _checked(id)
        try:
            if "snippets" in fields:  # the API's own form
                owner = {"owner": owner_json(self.owner)} if self.owner else {}
                return id, to_json({"id": id, **owner, **fields})
            for name, same in (("content", "text"), ("vector", "vectors")):  # what the API calls them
                if name in fields:
                    fields[same] = fields.pop(name)
            if unknown := fields.keys() - PUT_FIELDS:
                raise ValueError(f"a document has no {', '.join(sorted(unknown))}")
            return id, to_json({"id": id, **self._input(fields.pop("text", []), **fields)})
        except (TypeError, ValueError) as error:
            raise type(error)(f"document {id!r}: {error}") from None

    def _delete(self, query: dict[str, Any]) -> Steps[int]:
        deleted = 0
        while True:
            reply = yield from self._write("DELETE", "/docs", query=query)
            result = json.loads(reply.body)
            deleted += result["deleted"]
            if not result["more"]:
                return int(deleted)

    def _filter(
        self,
        where: Where | None,
        owner: Sequence[str] | None,
        updated_since: datetime | None = None,
        updated_before: datetime | None = None,
    ) -> dict[str, Any]:
        query: dict[str, Any] = {}
        owner = owner or self.owner
        if owner:
            query = {f"owner_{name}": value for name, value in owner_json(owner).items()}
        if where:
            query["filter"] = to_json(where)
        for name, time in (("updated_since", updated_since), ("updated_before", updated_before)):
            if time:
                query[name] = time.astimezone().isoformat()
        return query


def _checked(id: str) -> str:
    if not isinstance(id, str) or not id:
        raise ValueError(f"the id of a document is a text with at least one character, not {id!r}")
    return id


def _doc(id: str) -> str:
    return f"/docs/{quoted(_checked(id))}"


async def _some(documents: AsyncIterator[Given]) -> list[Given]:
    """Return the next documents, and none at the end."""
    some = []
    async for one in documents:
        some.append(one)
        if len(some) == MAX_PAGE:
            break
    return some


def _missing(id: str) -> Error:
    return Error(f"there is no document {id!r}", code="not_found", outcome="not_applied", status=404)


def _vectors(wanted: bool) -> dict[str, Any]:  # noqa: FBT001
    return {"with_embeddings": "base64"} if wanted else {}


def _level(consistency: Consistency | None) -> dict[str, Any]:
    return {"consistency": consistency} if consistency else {}


def _portions(ids: list[str]) -> Iterator[list[str]]:
    """Split ids so that each part fits into the address of a request."""
    some: list[str] = []
    size = 0
    for id in dict.fromkeys(ids):
        length = len("&id=" + quoted(id))
        if some and (size + length > MAX_IDS_BYTES or len(some) == MAX_IDS):
            yield some
            some, size = [], 0
        some.append(id)
        size += length
    if some:
        yield some


def _parts(texts: list[dict[str, Any]]) -> Iterator[list[dict[str, Any]]]:
    """Split the texts of a document."""
    part: list[dict[str, Any]] = []
    size = 0
    for text in texts:
        length = len(to_json(text))
        if part and size + length > PART_BYTES:
            yield part
            part, size = [], 0
        part.append(text)
        size += length
    yield part


def _merged(old: Any, patch: Any) -> Any:
    """Apply a merge patch (RFC 7396), as the nodes do."""
    if not isinstance(patch, Mapping):
        return patch
    merged = dict(old) if isinstance(old, Mapping) else {}
    for name, value in patch.items():
        if value is None:
            merged.pop(name, None)
        else:
            merged[name] = _merged(merged.get(name), value)
    return merged
