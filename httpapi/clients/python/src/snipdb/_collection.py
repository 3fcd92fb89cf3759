"""The operations of a collection, as sans-I/O generators. Collection and AsyncCollection wrap them."""

from __future__ import annotations

import json
import math
import os
import random
import warnings
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from threading import Event
from time import monotonic
from typing import IO, Any, Literal, TypeAlias

from ._calls import Callback, Reply, Request, Sleep, Steps, new_id, quoted, to_json
from ._cluster import Cluster, log, warn
from ._conditions import (
    OwnerPair,
    Where,
    chosen_owner,
    id_portions,
    named_owners,
    owner_query,
    owners_in_body,
    read_query,
    time_conditions,
    where_json,
    write_query,
)
from ._copies import OLD_CLUSTER_WARNING, Version, time_patches, times_of_copy, without_refused_time
from ._data import (
    Change,
    CollectionInfo,
    Document,
    FileResult,
    FolderResult,
    Hits,
    Id,
    OperationResult,
    Owner,
    Page,
    Quota,
    Usage,
    Vector,
    as_ids,
    as_owner,
    as_texts,
    document,
    hits,
    is_one_id,
    named_owner,
    owner_is_in_doubt,
    owner_json,
    owner_of,
    snippets,
    to_base64,
)
from ._errors import Error, PutManyError, before_write, error_of
from ._facts import FactCalls
from ._feed import MAX_WAIT, Feed
from ._files import (
    IDS_PER_WAIT,
    IGNORED,
    OwnerIds,
    ids_by_owner,
    name_clash,
    refuses_file,
    walk,
    warn_of_folder_clashes,
)
from ._import import Import, warn_of_vectors
from ._settings import Settings, given
from ._update_queue import UpdateTicket
from ._values import as_mapping, identifier, json_value

Documents: TypeAlias = list[Document]
Consistency: TypeAlias = Literal["session", "local", "linearizable"]
Order: TypeAlias = Literal["id", "-id", "created_at", "-created_at", "updated_at", "-updated_at"]
Vectors: TypeAlias = Vector | Sequence[Vector | None]
Given: TypeAlias = Mapping[str, Any] | Document | tuple[Id, str]

PUT_FIELDS = {"text", "title", "metadata", "vectors", "model", "owner", "created_at", "expires_at", "split"}
OPERATION_FIELDS = {
    "put": PUT_FIELDS | {"new"},
    "append": {"text", "vectors", "model"},
    "update": {"metadata", "title", "expires_at"},
    "delete": set(),
}

MAX_PAGE = 1000  # documents of a listing

# A put gets the client's timeout once for each BYTES_PER_TIMEOUT. At MAX_TIMEOUT_FACTOR, an attempt has a minute by
# default, which is the most that nodes allow.
BYTES_PER_TIMEOUT = 2 << 20
MAX_TIMEOUT_FACTOR = 6

# A document that is refused as too large is written in parts with this much JSON. nginx takes 1 MiB by default, and the
# first part also has the title and the metadata.
PART_BYTES = 512 << 10
# It names no document, so that Python shows it once.
PARTS_WARNING = (
    "snipdb: a document is too large for one write, so it is written in parts. Readers can see it incomplete, and it "
    "stays so if this program is killed. Upgrade the cluster, raise a proxy's limit, or write smaller documents"
)
TIMES_WARNING = "check the saved_at and expires_at of document %r, which couldn't be set after its parts: %s"
# How often the stored version is read, if others keep changing it before the first part.
MAX_PART_ATTEMPTS = 5
# What a line of an export has before its snippets is put back unparsed, so numbers keep their digits.
SNIPPETS_FIELD = b',"snippets":'

LOST_VECTORS_WARNING = (
    'documents that had vectors are stored in "{}" without them, and it has no embedder. Before you delete the '
    "originals, read them with vectors=True and put them again"
)

COPY_WARNING = (
    "a copy of another owner's document is stored under the owner of this collection. To choose its owner, name it as "
    'a pair, such as owner=("user", "ben")'
)

JSON_OWNER_WARNING = (
    "a document from JSON is stored under the owner that it names, and not under that of this collection. To copy it, "
    "set its owner to None"
)

OTHER_OWNER_WARNING = (
    "lines of an export are stored under the owners that they name, and not under that of this collection. To change "
    'their owner, remove their "owner"'
)


class Calls(FactCalls):
    """The calls of a collection."""

    def __init__(self, cluster: Cluster, settings: Settings, owner: OwnerPair | None) -> None:
        self._cluster = cluster
        self._settings = settings
        self._path = settings.path
        self.name = settings.name
        self.owner = as_owner(owner)

    def for_owner(self, owner: OwnerPair | None) -> Calls:
        return Calls(self._cluster, self._settings, owner)

    def create(self) -> Steps[None]:
        """Create the collection if there is none, or give it the settings, even if that replaces its embedder."""
        yield from self._settings.create()

    def open(self, *, embedder: str | None = None, analyzer: str | None = None) -> Steps[CollectionInfo | None]:
        """Make sure that the collection exists and has the settings, as the first write does, and describe it.

        Unlike create, this never removes or replaces an embedder: the error is then "collection_conflict". If the token
        may not create or change the collection, it is left as it is. The result is None if the token may not even see
        its settings. `embedder` and `analyzer` are defaults for a collection that doesn't exist yet.
        """
        for steps in (self._settings.open(given({"embedder": embedder, "analyzer": analyzer})), self._settings.info()):
            try:
                return (yield from steps)
            except Error as error:  # noqa: PERF203
                if error.code != "forbidden" and not (error.code == "not_found" and self._settings.may_create):
                    raise
        return None

    def info(self) -> Steps[CollectionInfo]:
        """Return the settings and the size of the whole collection. The error is "not_found" if there is none."""
        return (yield from self._settings.info())

    def configure(
        self,
        *,
        embedder: str | None = None,
        analyzer: str | None = None,
        metric: str | None = None,
        dimension: int | None = None,
        approximate: bool | None = None,
        alpha: float | None = None,
        rerank: bool | None = None,
        quota: Quota | None = None,
    ) -> Steps[CollectionInfo]:
        """Change these settings for all programs. If documents are in the way, use reindex or reembed.

        `quota` replaces the whole quota, so {} removes it.
        """
        self._whole("configure")
        settings = {
            "embedder": embedder, "analyzer": analyzer, "metric": metric, "dimension": dimension,
            "approximate": approximate, "alpha": alpha, "rerank": rerank, "quota": quota,
        }  # fmt: skip
        return (yield from self._settings.change(given(settings)))

    def reindex(self, analyzer: str) -> Steps[CollectionInfo]:
        """Change the analyzer. The nodes rebuild their text indexes in the background."""
        self._whole("reindex")
        return (yield from self._settings.change({"analyzer": analyzer}, "reindex"))

    def reembed(
        self, embedder: str | None = None, *, drop_first: bool = False, cancel: bool = False, confirm: bool = False
    ) -> Steps[CollectionInfo]:
        """Replace all vectors in the background, by those of the collection's embedder or of another one.

        The old vectors serve until the new ones are complete, unless `drop_first` saves that disk space. Before the
        switch, `cancel` keeps the old model, and `confirm` switches although the new one refuses over 1 % of the texts.
        """
        self._whole("reembed")
        options = {"drop_first": drop_first, "cancel": cancel, "confirm": confirm}
        chosen = {name: True for name, value in options.items() if value}  # older nodes refuse the fields
        return (yield from self._settings.change(given({"embedder": embedder}) | chosen, "reembed"))

    def drop(self) -> Steps[bool]:
        """Delete the collection with all its documents, and return whether there was one."""
        self._whole("drop")
        return (yield from self._settings.drop())

    def put(
        self,
        id: Id | None,
        text: str | Iterable[str],
        *,
        title: str | None = None,
        metadata: Mapping[str, Any] | None = None,
        vectors: Vectors | None = None,
        model: str | None = None,
        owner: OwnerPair | None = None,
        created_at: datetime | None = None,
        expires_at: datetime | None = None,
        wait: Literal["embedded"] | None = None,
        new: bool = False,
        split: bool = False,
    ) -> Steps[Document]:
        """Create or replace a document with one text, or with several that are searched separately.

        Without an id it gets a new one. With wait="embedded", searches by meaning find it when this returns. If
        the call times out first, or the collection has no embedder, the write is still stored, and `embedded` of the
        result is false. A missing embedder also gives a RuntimeWarning.

        With new=True nothing is replaced: if the document exists, the error is "already_exists".
        With split=True, the node splits each text into snippets that fit the collection's model.

        The write is atomic, and above 2 MiB it gets up to six times the client's timeout. If the nodes refuse it as too
        large, the document is written in parts, with a RuntimeWarning. If a part fails, the stored version is put back.
        """
        body = self._input(
            text, title=title, metadata=metadata, vectors=vectors, model=model, owner=owner,
            created_at=created_at, expires_at=expires_at, split=split,
        )  # fmt: skip
        query = {"wait": wait} if wait else None
        stored = yield from self._put(new_id() if id is None else identifier(id), body, query=query, new=new)
        if split and (found := (yield from self.for_owner(stored.owner).get(stored.id))):
            stored.texts = found.texts
        return stored

    def append(
        self,
        id: Id,
        text: str | Iterable[str],
        *,
        vectors: Vectors | None = None,
        model: str | None = None,
        wait: Literal["embedded"] | None = None,
        split: bool = False,
    ) -> Steps[None]:
        """Add texts to the end of a document. Concurrent appends are safe: none is lost."""
        id = identifier(id)
        body = given({"snippets": snippets(as_texts(text), vectors, model), "split": split or None})
        request = self._request("POST", f"{_doc(id)}/snippets", body, query={"wait": wait} if wait else None)
        yield from self._by_id(request, check=id)

    def put_many(
        self, documents: Iterable[Given] | AsyncIterable[Given], *, wait: Literal["embedded"] | None = None
    ) -> Steps[list[str]]:
        """Put any number of documents, and return their ids.

        Each is a mapping with the parameters of put, such as {"id": "n1", "text": "…"}, a line of an export, a
        Document, or an id and a text. A refused document doesn't stop the others: PutManyError lists it after
        they are stored. AsyncClient also takes an asynchronous iterable.

        In a collection with an owner, a Document that was read is stored under that owner, whoever had it before. An
        owner that you have given it, or that a mapping names, wins.

        A Document that was returned without its texts is a ValueError. If one was read without its vectors and so loses
        them, there is a RuntimeWarning, unless the collection's embedder makes new ones.
        """
        yield from self._settings.prepare()
        embedder = wait and (yield from self._settings.embedder())
        request = Import(self._path)
        ids: list[str] = []
        lacks_vectors = False
        had_vectors: set[tuple[Owner | None, str]] = set()

        def add(some: Iterable[Given]) -> Steps[None]:
            nonlocal lacks_vectors
            for one in some:
                id, line = self._line(one)
                if isinstance(one, Document) and one.embedded and one.vectors is None:
                    had_vectors.add((self.owner or as_owner(one.owner), id))
                if wait and not embedder and not lacks_vectors:
                    lacks_vectors = _lacks_vectors(json.loads(line))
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
        if lacks_vectors:
            self._settings.warn_of_no_embedder()
        yield from self._warn_of_lost_vectors(had_vectors)
        if request.refused:
            raise PutManyError(request.refused)
        return ids

    def put_file(
        self,
        file: str | os.PathLike[str] | bytes | IO[bytes],
        *,
        name: str | None = None,
        owner: OwnerPair | None = None,
        id_prefix: str | None = None,
        id_field: str | None = None,
        title_field: str | None = None,
        text_fields: Sequence[str] | None = None,
        vector_field: str | None = None,
        owner_field: str | None = None,
        dates: Literal["day-first", "month-first", "text"] | None = None,
        decimals: Literal["point", "comma", "text"] | None = None,
        sync: bool = False,
        wait: Literal["embedded"] | None = None,
    ) -> Steps[FileResult]:
        """Have a node read a file as `snipctl import` does, and store its documents.

        The file is a path, bytes, or a file opened in binary mode. Its `name` tells the format, and is the id of a
        document that has none; the default is the last part of the path. The fields are those of records, as in a CSV
        file. If only some documents are refused, PutManyError lists them after the others are stored. With sync=True,
        the documents of an earlier upload under this name are deleted if the file no longer has them. `dates` and
        `decimals` say how a table's ambiguous values, such as 01/02/2024 and 1,234, are read. `owner_field` has the
        owners' ids: "user_id" for the type "user", or "agent/agent_id".

        Files with the same name replace each other, with a RuntimeWarning; put_folder names them by their paths. So do
        records with the same id of their own, of which the first 250 are compared: give each file an `id_prefix`. With
        sync=True or a folder in `name`, it only warns if this client has read files of one name from different paths.
        """
        path = file if isinstance(file, str | os.PathLike) else getattr(file, "name", None)
        name = name or (Path(path).name if isinstance(path, str | os.PathLike) else None)
        if not name:
            raise ValueError('give the name of the file, such as name="notes.md": it tells the format')
        data = Path(file).read_bytes() if isinstance(file, str | os.PathLike) else file
        data = data if isinstance(data, bytes) else data.read()
        if not isinstance(data, bytes):
            raise TypeError('open the file in binary mode, with "rb"')
        fields = text_fields and ",".join(as_texts(text_fields))
        query = {"id_prefix": id_prefix, "id_field": id_field, "title_field": title_field, "text_fields": fields}
        query |= {"vector_field": vector_field, "owner_field": owner_field}
        query |= {"dates": dates, "decimals": decimals, "wait": "embedded" if wait else None}
        query = (
            given(query)
            | owner_query(chosen_owner(owner, self.owner))
            | {"name": name}
            | ({"sync": "true"} if sync else {})
        )
        result, failed, raw = yield from self._upload(data, query)
        source = Path(path) if isinstance(path, str | os.PathLike) else None
        scope = (self.name, as_owner(owner) or self.owner)
        # A name with a folder is unlikely to be that of two files.
        doubt = raw.get("replaced", False) and not sync and "/" not in name
        if clash := name_clash(self._cluster, scope, (id_prefix or "") + name, source, doubt=doubt):
            warn(
                f"{clash}. To keep files with the same name apart, use put_folder, or pass their paths as name=; for "
                "records with the same ids, pass an id_prefix; for a new version, pass sync=True"
            )
        if failed:
            raise failed
        return result

    def put_folder(
        self,
        folder: str | os.PathLike[str],
        *,
        skip: Callable[[str], object] | None = None,
        no_ignore: bool = False,
        owner: OwnerPair | None = None,
        id_prefix: str | None = None,
        wait: Literal["embedded"] | None = None,
    ) -> Steps[FolderResult]:
        """Store the files of a folder and its subfolders, each named by its path below the folder.

        Hidden files and links are not sent, nor is a file or subfolder for whose path `skip` returns true. Unless
        no_ignore=True, the same goes for what .gitignore names, node_modules and site-packages. The node skips unknown
        formats, YAML and TOML. A refused file doesn't stop the others: PutManyError lists it after they are stored.
        Nothing is deleted; `snipctl import --sync` does that.

        Give each folder of a collection its own `id_prefix`, or files with the same path replace each other, with a
        RuntimeWarning. Without a prefix, it also warns of an edited file, unless this client has stored it before.
        Records with the same id of their own, as in two CSV files, also replace each other, with a RuntimeWarning;
        `snipctl import` keeps both.
        """
        query = (
            given({"id_prefix": id_prefix})
            | owner_query(chosen_owner(owner, self.owner))
            | {"in_folder": "true", "all_ids": "true"}
        )
        result = FolderResult()
        errors: list[Error] = []
        file_of: dict[tuple[Owner | None, str], str] = {}  # by a document's owner and id
        written: list[OwnerIds] = []
        scope = (self.name, as_owner(owner) or self.owner)
        clashes: list[str] = []
        id_clashes: list[str] = []
        for name, path in walk(Path(folder), skip, result.skipped, no_ignore=no_ignore):
            try:
                stored, failed, raw = yield from self._upload(path.read_bytes(), query | {"name": name})
            except Error as error:
                error.id = name
                if not refuses_file(error):
                    raise
                errors.append(error)
                continue
            errors += failed.errors if failed else []
            if not stored.documents:
                result.skipped[name] = "; ".join(stored.notes) or "it has no text"
                continue
            result.files[name] = stored
            groups = ids_by_owner(raw, scope[1])
            written += groups
            keys = [(of, id) for of, ids in groups for id in ids]
            shared = next((key for key in keys if key in file_of), None)
            if shared:
                id_clashes.append(
                    f"{name!r} has replaced documents of {file_of[shared]!r} with the same ids, such as {shared[1]!r}"
                )
            # A prefix is unlikely to be that of two folders.
            doubt = raw.get("replaced", False) and not shared and not id_prefix
            if clash := name_clash(self._cluster, scope, (id_prefix or "") + name, path, doubt=doubt):
                clashes.append(clash)
            file_of |= dict.fromkeys(keys, name)
        if not result.files and not errors and IGNORED in result.skipped.values():
            warn(f"nothing of {str(folder)!r} is stored. To store what .gitignore names, pass no_ignore=True")
        warn_of_folder_clashes(clashes, "Unless that was an earlier version, give each folder its own id_prefix")
        warn_of_folder_clashes(id_clashes, "To keep both, use put_file with an id_prefix for each, or snipctl import")
        if wait and result.files:
            yield from self._until_files_embedded(written)
        if errors:
            raise PutManyError(errors)
        return result

    def batch(
        self, operations: Iterable[Mapping[str, Any]], *, wait: Literal["embedded"] | None = None
    ) -> Steps[Sequence[OperationResult]]:
        """Apply up to 1,000 operations, in order and atomically: all of them, or none.

        Each has an "op", an "id", and the parameters of its call:

            {"op": "put", "id": "n1", "text": "…", "new": True}
            {"op": "append", "id": "log", "text": "…"}
            {"op": "update", "id": "n2", "metadata": {…}}    # or "title", "expires_at"
            {"op": "delete", "id": "n3"}                     # it need not exist

        Any may have an "owner", and a "revision" that the document must still have. If one is refused, `operation` and
        `id` of the error name it.
        """
        body = [self._operation(one) for one in operations]
        if not body:
            return []
        request = self._request("POST", "/batch", {"operations": body}, query={"wait": wait} if wait else None)
        try:
            reply = yield from self._settings.write(request)
        except Error as error:
            if error.operation is not None:
                error.id = body[error.operation]["id"]
            raise
        counts = (int(reply.headers.get(f"x-snipdb-{name}", 0)) for name in ("reembedded", "other-model"))
        warn_of_vectors(request.path, *counts)
        return [OperationResult(one["id"], one.get("revision", 0)) for one in json.loads(reply.body)["results"]]

    def get(
        self,
        ids: Id | Iterable[Id],
        *,
        texts: bool = True,
        vectors: bool = False,
        consistency: Consistency | None = None,
    ) -> Steps[Any]:
        """Return the document with an id, or None; of several ids, a list of the documents that exist.

        If ids are per owner and the collection was opened without an owner, one id means the document without an owner,
        but a list of ids finds those of all owners.
        """
        query = {**_vectors(vectors), **_level(consistency)}
        if is_one_id(ids):
            try:
                found = document((yield from self._read_by_id(_doc(identifier(ids)), query)))
            except Error as error:
                if error.code == "not_found":
                    return None
                raise
            return found if self.owner in (None, found.owner) else None
        documents: list[Document] = []
        for some in id_portions(as_ids(ids)):
            portion = query | {"id": some} | ({"with_snippets": "true"} if texts or vectors else {})
            while True:
                page = yield from self._read_by_id("/docs", portion)
                documents += map(document, page["items"])
                if "next_cursor" not in page:
                    break
                portion["cursor"] = page["next_cursor"]
        return [found for found in documents if self.owner in (None, found.owner)]

    def delete(
        self,
        ids: Id | Iterable[Id] | None = None,
        *,
        where: Where | None = None,
        owner: OwnerPair | None = None,
        created_since: datetime | None = None,
        created_before: datetime | None = None,
        updated_since: datetime | None = None,
        updated_before: datetime | None = None,
    ) -> Steps[int]:
        """Delete documents by their ids, or all that match a filter and the times, and return how many there were.

        All documents of an owner are deleted if the call names the owner, and no filter. If ids are per owner and
        the collection was opened without an owner, ids mean the documents without an owner.
        """
        times = time_conditions(created_since, created_before, updated_since, updated_before)
        query = write_query(self.owner, where, owner, times)
        if (ids is None) == (query is None):
            raise ValueError("say which documents to delete: by ids, or by where, an owner or a time, but not both")
        if query is not None:
            return (yield from self._delete(query))
        deleted = 0
        for some in id_portions(as_ids(ids)):
            try:
                deleted += yield from self._delete({"id": some, **owner_query(self.owner)})
            except Error as error:  # noqa: PERF203
                if not _refuses_owner(error):
                    raise
                own = yield from self.get(some, texts=False, consistency="linearizable")
                if own:  # don't delete other owners' documents
                    deleted += yield from self._delete({"id": [found.id for found in own]})
        return deleted

    def search(
        self,
        text: str | None = None,
        *,
        vector: Vector | None = None,
        where: Where | None = None,
        limit: int | None = None,
        offset: int | None = None,
        min_relevance: float | None = None,
        min_similarity: float | None = None,
        owners: Iterable[OwnerPair] | None = None,
        ids: Iterable[Id] | None = None,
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
        rerank: bool | None = None,
        typos: bool | None = None,
        understand: bool | None = None,
        recency: timedelta | str | None = None,
        around: tuple[datetime | str | None, datetime | str | None] | None = None,
        partial: bool = False,
        approximate: bool = False,
        exact: bool = False,
        highlight: bool = False,
        vectors: bool = False,
        consistency: Consistency | None = None,
    ) -> Steps[Hits]:
        """Find texts by words, by meaning, or by both, best first. openapi.json explains each parameter.

        `recency` is a half-life, and `around` the beginning and the end of a period. With `partial`, shards that
        are down are left out, and `missing_shards` of the result names them.
        """
        if not isinstance(text, str | None):
            raise TypeError(f"search for a text, or for vector=…, not for {type(text).__name__}")
        named = named_owners(owners, self.owner)
        if named is None and self.owner:
            named = [owner_json(self.owner)]
        body: dict[str, Any] = {
            "text": text,
            "vector_base64": None if vector is None else to_base64(vector),
            "filter": None if where is None else where_json(where) or None,
            "limit": limit,
            "offset": offset,
            "min_relevance": min_relevance,
            "min_similarity": min_similarity,
            "owners": named,
            "ids": None if ids is None else as_ids(ids),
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
            "rerank": rerank,
            "typos": typos,
            "understand": understand,
            "recency": f"{recency.total_seconds():f}s" if isinstance(recency, timedelta) else recency,
            "around": None if around is None else given(dict(zip(("from", "to"), around, strict=True))),
            "partial": partial or None,
            "approximate": approximate or None,
            "exact": exact or None,
            "highlight": highlight or None,
            "with_embeddings": vectors or None,
            "embeddings_base64": vectors or None,
        }
        body = {name: json_value(value, name, allow_missing=False) for name, value in given(body).items()}
        found = hits((yield from self._read("/search", _level(consistency), body)))
        if found.warning:
            log.warning("search in %s: %s", self.name, found.warning)
        return found

    def update(self, id: Id, change: Mapping[str, Any] | Callable[[Document], Any]) -> Steps[Document]:
        """Change parts of a document.

        `change` is {"metadata": {…}}, which is merged into the old one (a None removes a field), or has "title",
        "text", "vectors" or "expires_at". Without a text or vectors that is one request, and the result has no texts.

        It may also be a function that gets the document and returns such a change, or None to leave it as it is. It is
        called again after a concurrent change. What it changes in its own copy isn't stored.
        """
        id = identifier(id)
        if not callable(change):
            if not isinstance(change, Mapping):
                raise TypeError(f'a change is a function, or such as {{"metadata": {{…}}}}, not {change!r:.100}')
            if change and change.keys() <= OPERATION_FIELDS["update"]:
                patch = {name: json_value(value, name) for name, value in change.items()}
                reply = yield from self._by_id(self._request("PATCH", _doc(id), patch), check=id)
                return document(json.loads(reply.body))
        deadline = monotonic() + self._cluster.timeout
        ticket = UpdateTicket((self._path, self.owner, id), deadline)
        pause = 0.001
        try:
            while True:
                yield from ticket.wait()
                with before_write():
                    old: Document | None = yield from self.get(id)
                if old is None:
                    raise _missing(id)
                changes = (yield Callback(change, old)) if callable(change) else change
                if isinstance(changes, Document):
                    raise TypeError('return what to change, such as {"metadata": {…}}, and not the document')
                if not changes:
                    return old
                try:
                    return (yield from self._change(old, dict(changes)))
                except Error as error:
                    # After a write in parts has failed, the function would get the beginning of its own result.
                    if error.code != "revision_mismatch" or error.outcome != "not_applied" or monotonic() > deadline:
                        raise
                ticket.enqueue()
                yield Sleep(random.uniform(0, pause))  # jitter, so that competing updates don't collide again
                pause = min(2 * pause, 0.1)
        finally:
            ticket.leave()

    def update_many(
        self,
        where: Where | None = None,
        *,
        metadata: Mapping[str, Any],
        owner: OwnerPair | None = None,
        created_since: datetime | None = None,
        created_before: datetime | None = None,
        updated_since: datetime | None = None,
        updated_before: datetime | None = None,
    ) -> Steps[int]:
        """Merge `metadata` into that of all documents that match, and return how many have changed.

        A None removes a field. where={} means all documents. It isn't atomic, and can be repeated after a failure.
        """
        times = time_conditions(created_since, created_before, updated_since, updated_before)
        query = write_query(self.owner, where, owner, times)
        if query is None:
            raise ValueError("say which documents to change: where, or owner, or a time; where={} means all")
        return (yield from self._repeat("PATCH", query, "updated", {"metadata": json_value(metadata, "metadata")}))

    def list(
        self,
        where: Where | None = None,
        *,
        order: Order | None = None,
        order_by: str | None = None,
        owner: OwnerPair | None = None,
        owners: Iterable[OwnerPair] | None = None,
        created_since: datetime | None = None,
        created_before: datetime | None = None,
        updated_since: datetime | None = None,
        updated_before: datetime | None = None,
        limit: int | None = None,
        cursor: str | None = None,
        texts: bool = True,
        vectors: bool = False,
        partial: bool = False,
        on_missing_shards: Callable[[Sequence[str]], object] | None = None,
        consistency: Consistency | None = None,
    ) -> Iterator[Steps[Iterable[Document]]]:
        """Go through all documents that match a filter, or those after the `cursor` of a page.

        `owners` reads the documents of several owners, instead of the collection's. An empty list means the
        collection's owner, and is the error "invalid_field" if there is none.

        Instead of `order`, `order_by` sorts by a field of the metadata: "due", or "-priority" for the highest first.
        Documents without a value are last. Without texts it is quicker.

        With `partial`, shards that are down are left out. For each page that lacks some, their names are logged and
        given to `on_missing_shards`.
        """
        times = time_conditions(created_since, created_before, updated_since, updated_before)
        query = read_query(self.owner, where, owner, owners, times)
        query |= _listing(order, order_by, texts=texts, vectors=vectors, partial=partial) | _level(consistency)
        left = math.inf if limit is None else limit
        more = True

        def page() -> Steps[Iterable[Document]]:
            nonlocal left, more, cursor
            found = yield from self._page(query, left, cursor, on_missing_shards)
            left -= len(found.documents)
            cursor = found.next_cursor
            more = cursor is not None
            return found.documents

        while more and left > 0:
            yield page()

    def page(
        self,
        where: Where | None = None,
        *,
        order: Order | None = None,
        order_by: str | None = None,
        owner: OwnerPair | None = None,
        owners: Iterable[OwnerPair] | None = None,
        created_since: datetime | None = None,
        created_before: datetime | None = None,
        updated_since: datetime | None = None,
        updated_before: datetime | None = None,
        limit: int = 100,
        cursor: str | None = None,
        texts: bool = True,
        vectors: bool = False,
        partial: bool = False,
        on_missing_shards: Callable[[Sequence[str]], object] | None = None,
        consistency: Consistency | None = None,
    ) -> Steps[Page]:
        """Return `limit` documents of a list, or fewer at its end.

        For the next page, pass `next_cursor` of the result as `cursor`, with the same filter, times and order.
        """
        times = time_conditions(created_since, created_before, updated_since, updated_before)
        query = read_query(self.owner, where, owner, owners, times)
        query |= _listing(order, order_by, texts=texts, vectors=vectors, partial=partial) | _level(consistency)
        page = yield from self._page(query, limit, cursor, on_missing_shards)
        while page.next_cursor and len(page.documents) < limit:  # a node may end a page early
            rest = yield from self._page(query, limit - len(page.documents), page.next_cursor, on_missing_shards)
            page = Page(page.documents + rest.documents, rest.next_cursor)
        return page

    def count(
        self,
        where: Where | None = None,
        *,
        owner: OwnerPair | None = None,
        owners: Iterable[OwnerPair] | None = None,
        created_since: datetime | None = None,
        created_before: datetime | None = None,
        updated_since: datetime | None = None,
        updated_before: datetime | None = None,
        consistency: Consistency | None = None,
    ) -> Steps[int]:
        """Count the documents that match a filter."""
        times = time_conditions(created_since, created_before, updated_since, updated_before)
        query = read_query(self.owner, where, owner, owners, times)
        return int((yield from self._count(query | _level(consistency)))["documents"])

    def count_by(
        self,
        field: str,
        where: Where | None = None,
        *,
        owner: OwnerPair | None = None,
        owners: Iterable[OwnerPair] | None = None,
        created_since: datetime | None = None,
        created_before: datetime | None = None,
        updated_since: datetime | None = None,
        updated_before: datetime | None = None,
        limit: int | None = None,
        consistency: Consistency | None = None,
    ) -> Steps[Sequence[tuple[Any, int]]]:
        """Return each value of a metadata field with the number of its documents, the most frequent first.

        `limit` keeps the first 1 to 1,000 of any number of values. Without it, more than 1,000 values are the error
        "limit_exceeded".
        """
        times = time_conditions(created_since, created_before, updated_since, updated_before)
        query = read_query(self.owner, where, owner, owners, times)
        result = yield from self._count(query | given({"group_by": field, "limit": limit}) | _level(consistency))
        return [(group["value"], group["documents"]) for group in result.get("groups", ())]

    def usage(self, *, consistency: Consistency | None = None) -> Steps[Usage]:
        """Return what the owner stores, as quotas count it. Without an owner: the sum of usage_by_owner."""
        total = Usage(self.owner, 0, 0)
        for page in self.usage_by_owner(consistency=consistency):
            for one in (yield from page):
                total.documents += one.documents
                total.bytes += one.bytes
        return total

    def usage_by_owner(self, *, consistency: Consistency | None = None) -> Iterator[Steps[Iterable[Usage]]]:
        """Go through the owners that have documents, with what each of them stores."""
        query = {"limit": MAX_PAGE, **owner_query(self.owner), **_level(consistency)}
        more = True

        def page() -> Steps[Iterable[Usage]]:
            nonlocal more
            result = yield from self._read("/usage", query)
            more = "next_cursor" in result
            query["cursor"] = result.get("next_cursor")
            return [Usage(owner_of(raw), raw["documents"], raw["bytes"]) for raw in result["items"]]

        while more:
            yield page()

    def changes(
        self,
        cursor: str | None = None,
        *,
        follow: bool = False,
        vectors: bool = False,
        on_caught_up: Callable[[str], object] | None = None,
        stop: Event | None = None,
        max_wait: float = MAX_WAIT,
        consistency: Consistency | None = None,
    ) -> Iterator[Steps[Iterable[Change]]]:
        """Go through the documents that have changed since a cursor, or without one through all documents.

        If the nodes can't continue from a cursor, a Change with `reset` comes, and then all documents again.

        With `follow`, the iterator waits for further changes, also through outages. Each of its long polls takes up to
        `max_wait` seconds, and it ends after one if `stop` is set. With asyncio, cancel the task instead.

        `on_caught_up` is called with the newest cursor whenever all changes are handled, also if there were none. Store
        that cursor too, or it may expire while nothing changes.
        """
        if not isinstance(cursor, str | None):
            raise TypeError(f"a cursor is a text, such as the cursor of a Change, not {cursor!r:.100}")
        if not 0 < max_wait < math.inf:
            raise ValueError(f"max_wait must be more than 0 seconds, not {max_wait}")
        query = owner_query(self.owner) | _vectors(vectors) | _level(consistency)
        feed = Feed(self._cluster, self._path, query, cursor or "", max_wait if follow else 0)

        def report(function: Callable[[str], object]) -> Steps[Iterable[Change]]:
            yield Callback(function, feed.cursor)
            return ()

        while (follow or not feed.caught_up) and not (stop and stop.is_set()):
            yield feed.page()
            if feed.caught_up and on_caught_up:
                yield report(on_caught_up)

    # Helpers of the operations above.

    def _whole(self, call: str) -> None:
        if self.owner:
            raise ValueError(f"{call} affects all owners. Call it on the collection without an owner")

    def _page(
        self,
        query: dict[str, Any],
        limit: float,
        cursor: str | None,
        on_missing_shards: Callable[[Sequence[str]], object] | None,
    ) -> Steps[Page]:
        result = yield from self._read("/docs", query | given({"limit": min(limit, MAX_PAGE), "cursor": cursor}))
        if missing := result.get("missing_shards"):
            log.warning("the listing of %s lacks the shards %s", self.name, ", ".join(missing))
            if on_missing_shards:
                yield Callback(on_missing_shards, missing)
        return Page([*map(document, result["items"])], result.get("next_cursor"))

    def _count(self, query: dict[str, Any]) -> Steps[Any]:
        result = yield from self._read("/count", query)
        if not result["exact"]:
            raise Error(
                f"only {result['documents']} documents could be counted in time. Give the client a longer timeout.",
                code="timeout",
            )
        return result

    def _read(self, path: str, query: dict[str, Any], body: object = None) -> Steps[Any]:
        if "owners" in query:
            path, query, body = owners_in_body(path, query)
        request = Request("GET" if body is None else "POST", self._path + path, query=query, body=body)
        reply = yield from self._cluster.call(request)
        return json.loads(reply.body)

    def _read_by_id(self, path: str, query: dict[str, Any]) -> Steps[Any]:
        reply = yield from self._by_id(Request("GET", self._path + path, query=query))
        return json.loads(reply.body)

    def _by_id(self, request: Request, *, check: str | None = None) -> Steps[Reply]:
        """Send a request that names documents by id, and name the owner in it.

        The owner is always named, because the collection may have ids per owner whatever it was opened with. A node of
        an older release refuses that. Its cluster has only global ids, so the request is repeated without the owner,
        and the client must compare the owner itself. It does so here for the document `check`.
        """
        if request.write:
            yield from self._settings.prepare()
        plain, request.query = request.query, request.query | owner_query(self.owner)
        try:
            return (yield from self._cluster.call(request))
        except Error as error:
            if not _refuses_owner(error):
                raise
        if check and (yield from self.get(check)) is None:
            raise _missing(check)
        request.query = plain
        return (yield from self._cluster.call(request))

    def _request(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        query: dict[str, Any] | None = None,
        revision: int = 0,
        new: bool = False,
    ) -> Request:
        """Return a write."""
        request = Request(method, self._path + path, query=query, body=body, write=True)
        if revision:
            request.headers["If-Match"] = f'"{revision}"'
        if new:
            request.headers["If-None-Match"] = "*"
        return request

    def _put(
        self,
        id: str,
        body: dict[str, Any],
        *,
        query: dict[str, Any] | None = None,
        revision: int = 0,
        new: bool = False,
    ) -> Steps[Document]:
        """Put a document in one atomic write, or in parts if the nodes refuse it as too large."""
        texts = body["snippets"]
        request = self._request("PUT", _doc(id), body, query=query, revision=revision, new=new)
        request.timeout_factor = min(math.ceil(len(request.body or b"") / BYTES_PER_TIMEOUT), MAX_TIMEOUT_FACTOR)
        try:
            reply = yield from self._send_put(request)
        except Error as error:
            if error.status != 413 or len(parts := [*_parts(texts)]) == 1:
                raise
            reply = yield from self._put_parts(id, request, body, parts, query)
        counts = (int(reply.headers.get(f"x-snipdb-{name}", 0)) for name in ("reembedded", "other-model"))
        warn_of_vectors(request.path, *counts)
        stored = document(json.loads(reply.body))
        stored.texts = [text["content"] for text in texts]
        stored.embedded = all("vector_base64" in text for text in texts) or (bool(query) and reply.status != 202)
        return stored

    def _send_put(self, request: Request) -> Steps[Reply]:
        """Send a put, and repeat it without each time that the cluster is too old for."""
        while True:
            try:
                return (yield from self._settings.write(request))
            except Error as error:
                body = without_refused_time(request.body or b"{}", error.detail)
                if body is None:
                    raise
            self._cluster.warn_once(OLD_CLUSTER_WARNING)
            request.body = body
            if not request.in_doubt:  # otherwise only the same key keeps it from being applied twice
                request.renew_key()

    def _put_parts(
        self,
        id: str,
        whole: Request,
        body: dict[str, Any],
        parts: Sequence[Sequence[object]],
        query: dict[str, Any] | None,
    ) -> Steps[Reply]:
        """Repeat a put with its first part only, and append the others. If one fails, undo those before it."""
        warnings.warn(PARTS_WARNING, RuntimeWarning, stacklevel=1)
        # The idempotency key stays the same: an earlier attempt may have stored the whole document at another node.
        whole.body, whole.timeout_factor = to_json(body | {"snippets": parts[0]}), 1
        of_owner = self.for_owner(body.get("owner"))
        reply, old = yield from of_owner._put_first_part(id, whole, body["snippets"])
        stored = len(parts[0])
        for part in parts[1:]:
            last = json.loads(reply.body)["revision"]  # so that two writers' texts can't be mixed
            rest = given({"snippets": part, "split": body.get("split")})
            append = self._request("POST", f"{_doc(id)}/snippets", rest, query=query, revision=last)
            try:
                reply = yield from of_owner._by_id(append)
            except Error as error:
                # If the part was applied after all, or somebody else has written since, the condition fails.
                try:
                    yield from of_owner._put_back(id, old.line if old else None, last)
                except Error as failure:
                    error.detail += (
                        f"; only the beginning was stored, at least {stored} of {len(body['snippets'])} texts, "
                        f"and undoing that has failed: {failure.detail}"
                    )
                    error.outcome = "unknown"  # "not_applied" would promise that the old version is still there
                else:
                    error.detail += "; the earlier parts were undone"
                    error.outcome = "not_applied"
                raise
            stored += len(part)
        return (yield from of_owner._keep_times(id, body, old, reply))

    def _keep_times(self, id: str, new: dict[str, Any], old: Version | None, written: Reply) -> Steps[Reply]:
        """Give parts the times of one put, and return the reply to the last part, with the new revision.

        The texts are stored already, so a failure is only logged.
        """
        if not new.get("created_at") and not new.get("expires_at"):
            return written
        try:
            if old and new.get("split") and (stored := (yield from self.get(id, consistency="linearizable"))):
                new = new | {"snippets": snippets(stored.texts, None, None)}  # only the nodes know how they are split
            for patch in time_patches(new, old):
                request = self._request("PATCH", _doc(id), patch, revision=json.loads(written.body)["revision"])
                written.body = (yield from self._by_id(request)).body
        except Error as error:
            # With these codes, the cluster is too old for saved_at, or the document has changed since.
            if error.code not in ("invalid_json", "invalid_field", "revision_mismatch", "not_found"):
                log.warning(TIMES_WARNING, id, error)
        except ValueError as error:  # the nodes have taken a time that datetime can't hold
            log.warning(TIMES_WARNING, id, error)
        return written

    def _put_first_part(self, id: str, request: Request, texts: Sequence[Any]) -> Steps[tuple[Reply, Version | None]]:
        """Send the first part of some texts, and also return the version that it replaces."""
        own_condition = "If-Match" in request.headers or "If-None-Match" in request.headers
        headers = request.headers
        attempts = 0
        while True:
            attempts += 1
            try:
                old = yield from self._stored_version(id)
                if old:
                    yield from self._check_quota(json.loads(old.line), texts)
            except Error as error:
                error.outcome = "unknown" if request.in_doubt else "not_applied"
                raise
            if not own_condition:  # otherwise an undo could lose what another writer stores in between
                request.headers = headers | ({"If-Match": f'"{old.revision}"'} if old else {"If-None-Match": "*"})
            try:
                return (yield from self._send_put(request)), old
            except Error as error:
                if own_condition or error.code not in ("revision_mismatch", "already_exists"):
                    raise
                if attempts == MAX_PART_ATTEMPTS:
                    if not old and self.owner:  # the id is taken, but this owner can't read the document
                        error.code, error.status = "owner_conflict", 409
                    raise
            headers = headers | {"Idempotency-Key": new_id()}  # the nodes have stored their refusal under the old one

    def _stored_version(self, id: str) -> Steps[Version | None]:
        """Return what an undo needs of a document, if it exists.

        Only an export has all that a put needs, but it has no revision. It is read second, so a write on condition of
        that revision proves that both belong together.
        """
        for _ in range(MAX_PART_ATTEMPTS):
            found = yield from self.get(id, consistency="linearizable")
            if found is None:
                return None
            # An export can't select by id, so it selects by the millisecond of the last change.
            times = time_conditions(None, None, found.updated_at, found.updated_at + timedelta(milliseconds=1))
            query = times | owner_query(found.owner) | _level("linearizable")
            try:
                lines = yield from self._export(query | {"with_saved_at": "true"})
            except Error as error:
                if error.code != "invalid_parameter":  # which an older cluster responds with
                    raise
                lines = yield from self._export(query)
            for line in lines.splitlines():
                exported = json.loads(line)
                if (exported["id"], owner_of(exported)) == (id, found.owner):
                    return Version(found.revision, found.updated_at, line)
        raise Error("others keep changing the document; try again", code="write_conflict", status=409)

    def _export(self, query: dict[str, Any]) -> Steps[bytes]:
        request = Request("GET", self._path + "/export", query=query)
        request.timeout_factor = MAX_TIMEOUT_FACTOR
        return (yield from self._cluster.call(request)).body

    def _check_quota(self, old: dict[str, Any], texts: Sequence[Any]) -> Steps[None]:
        """Refuse to replace a document of an owner that is above its quota and would stay so.

        The first part would pass if it is smaller. But the last wouldn't, and neither would the stored version.
        """
        owner = owner_of(old)
        if owner is None:
            return
        try:
            settings = yield from self._read("", {})
        except Error as error:
            if error.status != 403:
                raise
            # A token for one owner gets the settings only as the response to a put that changes nothing.
            settings = json.loads((yield from self._cluster.call(self._request("PUT", "", {}))).body)
        limit = settings.get("quota", {}).get("bytes")
        if not limit:
            return
        used = (yield from self.for_owner(owner).usage(consistency="linearizable")).bytes
        requested = _quota_bytes(texts) - _quota_bytes(old["snippets"])
        if min(used, used + requested) > limit:
            quota = {"resource": "bytes", "limit": limit, "used": used, "requested": max(requested, 0)}
            detail = f"the owner has {used} bytes, which is above its quota of {limit}; delete documents first"
            raise error_of({"code": "quota_exceeded", "quota": quota}, detail, status=403)

    def _put_back(self, id: str, line: bytes | None, revision: int) -> Steps[None]:
        """Replace a revision by a line of an export, in as few writes as pass. Without a line, delete the document."""
        if line is None:
            yield from self._by_id(self._request("DELETE", _doc(id), revision=revision))
            return
        head = line.rpartition(SNIPPETS_FIELD)[0]
        original = json.loads(line)
        texts = original["snippets"]
        done = 0
        count = len(texts)
        while True:
            part = texts[done : done + count]
            if done:
                request = self._request("POST", f"{_doc(id)}/snippets", {"snippets": part}, revision=revision)
            else:
                request = self._request("PUT", _doc(id), {}, revision=revision)
                request.body = head + SNIPPETS_FIELD + to_json(part) + b"}"
            request.timeout_factor = MAX_TIMEOUT_FACTOR
            try:
                reply = yield from self._by_id(request)
            except Error as error:
                if error.status != 413 or len(part) <= 1:
                    raise
                count = len(part) // 2
                continue
            revision = json.loads(reply.body)["revision"]
            done += len(part)
            if done == len(texts):
                yield from self._keep_times(id, original, None, reply)
                return

    def _send(self, request: Import, embedder: str | None) -> Steps[None]:
        """Send the lines of an import."""
        lines = [*request.lines, *request.too_large]
        yield from request.send(self._settings.write, self._put_line)
        for id, line in request.too_large:
            if refusal := (yield from self._put_line(id, line)):
                request.refused.append(refusal)
        request.too_large.clear()
        if embedder:
            owners = [json.loads(line).get("owner") for _, line in lines]
            own = self.owner and all(owner == owner_json(self.owner) for owner in owners)
            scope = self if own else self.for_owner(None)  # which finds the documents of all owners
            yield from scope._until_embedded([id for id, _ in lines])

    def _put_line(self, id: str, line: bytes) -> Steps[Error | None]:
        """Write a line of an import as a put of its own, and return its error, if any."""
        body = json.loads(line)
        del body["id"]
        try:
            yield from self._put(id, body)
        except Error as error:
            error.id = id
            return error
        return None

    def _warn_of_lost_vectors(self, written: set[tuple[Owner | None, str]]) -> Steps[None]:
        """Read back documents that were put without the vectors they had: a copy loses them, the original doesn't."""
        try:
            for some in id_portions([id for _, id in written]):
                found = yield from self.get(some)
                if any(doc.texts and not doc.embedded and (doc.owner, doc.id) in written for doc in found):
                    if not (yield from self._settings.embedder()):
                        self._cluster.warn_once(LOST_VECTORS_WARNING.format(self.name))
                    return
        except Error as error:  # the write has succeeded, and must not seem to have failed
            log.warning("%s: can't check that the documents have kept their vectors: %s", self.name, error)

    def _upload(self, data: bytes, query: dict[str, Any]) -> Steps[tuple[FileResult, PutManyError | None, Any]]:
        """Send a file. Return what is stored, what is refused, and the whole response."""
        request = Request("POST", f"{self._path}/files", query=query, write=True)
        request.body, request.slow = data, True
        request.headers["Content-Type"] = "application/octet-stream"
        raw = json.loads((yield from self._settings.write(request)).body)
        result = FileResult(raw["documents"], raw["snippets"], raw["ids"], raw.get("notes", []))
        result.stale, result.deleted = raw.get("stale", 0), raw.get("deleted", 0)
        for note in result.notes:
            log.warning("%s: %s", query["name"], note)
        errors = [
            error_of(one, one["detail"], outcome="not_applied", id=one.get("id", "")) for one in raw.get("failures", ())
        ]
        return result, PutManyError(errors, raw["failed"]) if errors else None, raw

    def _until_files_embedded(self, written: Iterable[OwnerIds]) -> Steps[None]:
        if not (yield from self._settings.embedder()):
            self._settings.warn_of_no_embedder()
            return
        for owner, ids in written:
            for start in range(0, len(ids), IDS_PER_WAIT):
                if not (yield from self.for_owner(owner)._until_embedded(ids[start : start + IDS_PER_WAIT])):
                    return  # the embedder is stuck, and each further wait would take another timeout

    def _until_embedded(self, ids: Iterable[str]) -> Steps[bool]:
        deadline = monotonic() + self._cluster.timeout
        while monotonic() < deadline:
            found = yield from self.get(ids)
            ids = [one.id for one in found if one.texts and not one.embedded]
            if not ids:
                # Other nodes may not have the vectors yet. Later reads must.
                newest = Request("GET", self._path + "/docs", query={"limit": 1, **_level("linearizable")})
                newest.advances_session = True
                yield from self._cluster.call(newest)
                return True
            yield Sleep(0.05)
        return False

    def _operation(self, source: Mapping[str, Any]) -> dict[str, Any]:
        """Return an operation of a batch as the API takes it."""
        if not isinstance(source, Mapping):
            raise TypeError('a batch is a list of operations, such as [{"op": "delete", "id": "n1"}]')
        fields = dict(source)
        op, id, revision = fields.pop("op", None), fields.pop("id", None), fields.pop("revision", None)
        if op not in OPERATION_FIELDS:
            raise ValueError(f'"op" is one of {", ".join(OPERATION_FIELDS)}, not {op!r}')
        id = new_id() if id is None and op == "put" else identifier(id)
        owner = fields.pop("owner", None)
        if op != "put":  # for which the owner is no condition
            owner = chosen_owner(owner, self.owner)
        if unknown := fields.keys() - OPERATION_FIELDS[op]:
            raise ValueError(f"the {op} of {id!r} can't have {', '.join(sorted(unknown))}")
        if revision is not None and not revision:  # the nodes would take it for no condition
            raise ValueError(f'revisions begin at 1, not {revision!r}; to put {id!r} only if absent, pass "new": True')
        out = given({"id": id, "if_revision": revision, "if_absent": fields.pop("new", None)})
        if op == "put":
            return out | {"op": "put_doc", "doc": self._input(fields.pop("text", None), owner=owner, **fields)}
        out |= {"owner": owner_json(owner)} if owner else {}
        if op == "append":
            texts = snippets(as_texts(fields.get("text")), fields.get("vectors"), fields.get("model"))
            return out | {"op": "append_snippets", "snippets": texts}
        if op == "update":
            return out | {"op": "patch_doc", "patch": {name: json_value(fields[name], name) for name in fields}}
        return out | {"op": "delete_doc", "missing_ok": not revision}

    def _change(self, old: Document, changes: dict[str, Any]) -> Steps[Document]:
        unknown = changes.keys() - {"metadata", "title", "text", "vectors", "model", "expires_at"}
        if unknown:
            names = ", ".join(sorted(unknown))
            raise ValueError(f"an update can't change {names}. Fields of your own belong in its 'metadata'")
        for name in changes.keys() & {"metadata", "title", "expires_at"}:
            changes[name] = json_value(changes[name], name)
        if "text" not in changes and "vectors" not in changes:
            reply = yield from self._by_id(self._request("PATCH", _doc(old.id), changes, revision=old.revision))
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
        owner: OwnerPair | None = None,
        created_at: datetime | None = None,
        expires_at: datetime | None = None,
        split: bool = False,
    ) -> dict[str, Any]:
        owner = owner or self.owner
        fields = {"title": title, "metadata": metadata, "created_at": created_at, "expires_at": expires_at}
        body = {name: json_value(value, name) for name, value in fields.items()}
        body |= {"snippets": snippets(as_texts(text), vectors, model), "owner": owner_json(owner) if owner else None}
        return given(body | {"split": split or None})

    def _line(self, source: Given) -> tuple[str, bytes]:
        times = times_of_copy(source) if isinstance(source, Document) else {}
        if isinstance(source, Document):
            fields: dict[str, Any] = {
                "id": source.id,
                "text": source.texts,
                "title": source.title,
                "metadata": source.metadata,
                "vectors": source.vectors,
                "owner": self._owner_of_copy(source),
                "created_at": source.created_at,
                "expires_at": source.expires_at,
            }
        elif (named := as_mapping(source)) is not None:
            fields = dict(named)
        elif isinstance(source, str) or not isinstance(source, Iterable) or len(pair := tuple(source)) != 2:
            raise ValueError(f'a document is {{"id": …, "text": …}}, or an id and a text, not {source!r}')
        else:
            fields = dict(zip(("id", "text"), pair, strict=True))
        id = fields.pop("id", None)
        id = new_id() if id is None else identifier(id)
        try:
            if "snippets" in fields:  # the API's own form
                return id, self._export_line(id, fields)
            for name, same in (("content", "text"), ("vector", "vectors")):  # what the API calls them
                if name in fields:
                    fields[same] = fields.pop(name)
            if unknown := fields.keys() - PUT_FIELDS:
                raise ValueError(f"a document has no {', '.join(sorted(unknown))}")
            return id, to_json({"id": id, **self._input(fields.pop("text", []), **fields), **times})
        except (TypeError, ValueError) as error:
            raise type(error)(f"document {id!r}: {error}") from None

    def _owner_of_copy(self, doc: Document) -> Owner | None:
        if not self.owner:
            return doc.owner
        if doc.owner != self.owner and owner_is_in_doubt(doc):
            self._cluster.warn_once(COPY_WARNING)
        given: object = doc.owner
        # JSON makes a list of an owner, whether or not the program has named it.
        if doc.revision and isinstance(given, list) and tuple(given) != self.owner:
            self._cluster.warn_once(JSON_OWNER_WARNING)
        return named_owner(doc)

    def _export_line(self, id: str, fields: dict[str, Any]) -> bytes:
        if self.owner:
            own = owner_json(self.owner)
            if fields.setdefault("owner", own) != own:
                self._cluster.warn_once(OTHER_OWNER_WARNING)
        if "metadata" in fields:
            fields["metadata"] = json_value(fields["metadata"], "metadata")
        return to_json({"id": id, **fields})

    def _delete(self, query: dict[str, Any]) -> Steps[int]:
        return self._repeat("DELETE", query, "deleted")

    def _repeat(self, method: str, query: dict[str, Any], counter: str, body: object = None) -> Steps[int]:
        """Repeat a write by filter while there are more documents, and add up a counter of the responses."""
        yield from self._settings.prepare()
        total = 0
        while True:
            try:
                reply = yield from self._cluster.call(self._request(method, "/docs", body, query=query))
            except Error as error:
                if total:
                    error.detail += f"; {total} documents were {counter} before that"
                    error.outcome = "unknown"  # "not_applied" would promise that nothing has changed
                raise
            result = json.loads(reply.body)
            total += result[counter]
            if not result["more"]:
                return int(total)


def _listing(order: Order | None, order_by: str | None, *, texts: bool, vectors: bool, partial: bool) -> dict[str, Any]:
    query = given({"order": order or None, "order_by": order_by, "partial": "true" if partial else None})
    return query | ({"with_snippets": "true", **_vectors(vectors)} if texts or vectors else {})


def _refuses_owner(error: Error) -> bool:
    """Tell whether a node takes no owner in a request by id, as those of older releases don't."""
    return error.code == "invalid_parameter" and error.field in ("owner_type", "owner_id")


def _lacks_vectors(line: Mapping[str, Any]) -> bool:
    return any(not text.keys() & {"vector", "vector_base64"} for text in line["snippets"])


def _doc(id: str) -> str:
    return f"/docs/{quoted(id)}"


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


def _quota_bytes(texts: Sequence[Any]) -> int:
    """Return about how much snippets count toward a quota. An embedder's vectors are free."""
    vectors = (text.get("vector_base64", "") for text in texts if text.get("embedded_by") != "embedder")
    return sum(len(text["content"].encode()) for text in texts) + sum(map(len, vectors)) * 3 // 4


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
