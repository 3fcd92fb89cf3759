"""The calls that are about a collection as a whole: opening, creating, changing and deleting it."""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from ._calls import Reply, Request, Steps, quoted
from ._cluster import Cluster
from ._data import CollectionInfo, collection_info
from ._errors import Error, after_changes, before_write

MAX_OPEN_ATTEMPTS = 5  # each failure means that another program has just created or changed the collection
NO_CREATION = {"create_collection": "false"}


class Settings:
    """The settings that a program wants a collection to have."""

    def __init__(self, cluster: Cluster, name: str, wanted: Mapping[str, object], *, may_create: bool) -> None:
        self._cluster = cluster
        self.name = name
        self.path = f"/v1/collections/{quoted(name)}"
        self.wanted = given(wanted)
        self.may_create = may_create
        if self.wanted.get("ids", "global") not in ("global", "per_owner"):
            raise ValueError(f'ids is "global" or "per_owner", not {wanted["ids"]!r}')
        if not isinstance(self.wanted.get("quota", {}), Mapping):
            raise TypeError(f'a quota is like {{"documents": 1000, "bytes": 10_000_000}}, not {wanted["quota"]!r}')

    def info(self) -> Steps[CollectionInfo]:
        return collection_info((yield from self._get()))

    def put(self, settings: Mapping[str, object], condition: Mapping[str, str] | None = None) -> Steps[CollectionInfo]:
        """Create the collection, or change these settings."""
        request = Request("PUT", self.path, body=settings, write=True)
        request.headers |= condition or {}
        return _info((yield from self._cluster.call(request)))

    def embedder(self) -> Steps[str]:
        """Return the name of the collection's embedder. This request is allowed to every token that may write."""
        return _info((yield from self.write(Request("PUT", self.path, body={}, write=True)))).embedder

    def warn_of_no_embedder(self) -> None:
        """Give the nodes' warning for a write with wait="embedded", in a call in which the client does the waiting."""
        self._cluster.warn_once(
            f'the collection "{self.name}" has no embedder, so its texts get no vectors and are found by their words '
            "only. To search by meaning, start the nodes with --model unless they have one, and run: "
            f"snipctl collection update {self.name} --embedder local"
        )

    def write(self, request: Request) -> Steps[Reply]:
        """Send a write that would create a missing collection with the default settings.

        It must not if ids are to be per owner, which can't be changed later, or if there is to be a quota. So if
        another program has deleted the collection, the write fails, and is repeated after the collection is opened.
        """
        yield from self.prepare()
        guarded = self.wanted.get("ids") == "per_owner" or bool(self.wanted.get("quota"))
        if guarded or not self.may_create:
            request.query = request.query | NO_CREATION
        try:
            return (yield from self._cluster.call(request))
        except Error as error:
            if error.code != "not_found" or not (guarded and self.may_create):
                raise
        try:
            yield from self.open({})
        except Error as error:
            after_changes(error, changed=request.divisible and request.in_doubt)
            raise
        request.renew_key()
        return (yield from self._cluster.call(request))

    def create(self) -> Steps[None]:
        yield from self.put(self.wanted)
        self._cluster.prepared.add(self._key)

    def change(self, settings: Mapping[str, object], action: str = "") -> Steps[CollectionInfo]:
        """Change the settings of an existing collection. An action is "reindex" or "reembed"."""
        if action:
            yield from self._cluster.call(Request("POST", f"{self.path}/{action}", body=settings, write=True))
        else:
            with before_write():
                # Fail if the collection doesn't exist, because the PUT would create it.
                yield from self._get()
            yield from self.put(settings)
        self.wanted |= {name: value for name, value in settings.items() if name in self.wanted}
        info = yield from self.info()
        # After a cancelled change of model, the wanted settings may still name the abandoned embedder.
        if settings.get("cancel") and "embedder" in self.wanted:
            self.wanted["embedder"] = info.embedder
        return info

    def drop(self) -> Steps[bool]:
        self._cluster.prepared -= {key for key in self._cluster.prepared.copy() if key[0] == self.name}
        try:
            yield from self._cluster.call(Request("DELETE", self.path, write=True))
        except Error as error:
            if error.code != "not_found":
                raise
            return False
        return True

    def prepare(self) -> Steps[None]:
        """Open the collection before the first write, if there are settings. Otherwise the write creates it."""
        if self.wanted and self._key not in self._cluster.prepared:
            yield from self.open({})

    def open(self, defaults: Mapping[str, object]) -> Steps[CollectionInfo]:
        """Create the collection, or give it the wanted settings, but never remove or replace its embedder."""
        attempts = 0
        while True:
            try:
                with before_write():
                    info = yield from self._open(defaults)
            except Error as error:
                attempts += 1
                if error.code not in ("already_exists", "revision_mismatch") or attempts == MAX_OPEN_ATTEMPTS:
                    raise
            else:
                self._cluster.prepared.add(self._key)
                return info

    def _open(self, defaults: Mapping[str, object]) -> Steps[CollectionInfo]:
        try:
            found = yield from self._get()
        except Error as error:
            if error.code == "not_found" and self.may_create:
                return (yield from self.put({**defaults, **self.wanted}, {"If-None-Match": "*"}))
            if error.code == "forbidden":
                return (yield from self._open_as_owner(defaults))
            raise
        info = collection_info(found)
        self._check_ids(info)
        changes = {name: value for name, value in self.wanted.items() if _plain(value) != getattr(info, name)}
        if "embedder" in changes and info.embedder:
            raise Error(
                f"the collection {self.name!r} has the embedder {info.embedder!r}, and opening it with "
                f"embedder={changes['embedder']!r} would change that for all programs. Leave the embedder out or use "
                "another collection; to change it, call reembed() or configure()",
                code="collection_conflict", outcome="not_applied", status=409, field="embedder",
            )  # fmt: skip
        if not changes:
            return info
        return (yield from self.put(changes, {"If-Match": f'"{found["revision"]}"'}))

    def _open_as_owner(self, defaults: Mapping[str, object]) -> Steps[CollectionInfo]:
        """Open the collection with an owner's token, which can't read settings. Its PUT creates, or only compares."""
        if defaults and self.may_create:
            with _ignoring("already_exists", "forbidden"):
                return (yield from self.put({**defaults, **self.wanted}, {"If-None-Match": "*"}))
        query = {} if self.may_create else NO_CREATION
        try:
            reply = yield from self._cluster.call(Request("PUT", self.path, query=query, body=self.wanted, write=True))
        except Error as error:
            if "ids" in self.wanted and error.code in ("collection_conflict", "forbidden"):  # find out if they are why
                request = Request("PUT", self.path, query=NO_CREATION, body={}, write=True)
                with _ignoring("forbidden", "not_found"):
                    self._check_ids(_info((yield from self._cluster.call(request))))
            raise
        return _info(reply)

    def _check_ids(self, info: CollectionInfo) -> None:
        if self.wanted.get("ids", info.ids) != info.ids:
            raise Error(
                f"the collection {self.name!r} exists with ids={info.ids!r}, which can't be changed to "
                f"{self.wanted['ids']!r}. Use another collection, and copy the documents to it",
                code="collection_conflict", outcome="not_applied", status=409, field="ids",
            )  # fmt: skip

    def _get(self) -> Steps[Any]:
        request = Request("GET", self.path, query={"consistency": "linearizable"})
        request.advances_session = True  # so that later reads find the collection on every node
        reply = yield from self._cluster.call(request)
        return json.loads(reply.body)

    @property
    def _key(self) -> tuple[str, str]:
        return self.name, repr(self.wanted)


def _info(reply: Reply) -> CollectionInfo:
    return collection_info(json.loads(reply.body))


def _plain(setting: object) -> object:
    """Return a setting as the nodes show it: a quota has no limits of 0."""
    return {name: limit for name, limit in setting.items() if limit} if isinstance(setting, Mapping) else setting


@contextmanager
def _ignoring(*codes: str) -> Iterator[None]:
    try:
        yield
    except Error as error:
        if error.code not in codes:
            raise


def given(values: Mapping[str, Any]) -> dict[str, Any]:
    """Leave out the parameters that the caller didn't give."""
    return {name: value for name, value in values.items() if value is not None}


def list_collections(cluster: Cluster) -> Steps[list[CollectionInfo]]:
    query: dict[str, Any] = {"limit": 1000}
    found: list[CollectionInfo] = []
    while True:
        reply = yield from cluster.call(Request("GET", "/v1/collections", query=query))
        page = json.loads(reply.body)
        found += map(collection_info, page["items"])
        if "next_cursor" not in page:
            return found
        query["cursor"] = page["next_cursor"]
