"""The calls that are about a collection as a whole: opening, creating, changing and deleting it."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from ._calls import Request, Steps, quoted
from ._cluster import Cluster
from ._data import CollectionInfo, collection_info
from ._errors import Error

MAX_OPEN_ATTEMPTS = 5  # each failure means that another program has just created or changed the collection


class Settings:
    """The settings that a program wants a collection to have."""

    def __init__(self, cluster: Cluster, name: str, wanted: Mapping[str, object]) -> None:
        self._cluster = cluster
        self.name = name
        self.path = f"/v1/collections/{quoted(name)}"
        self.wanted = given(wanted)

    def info(self) -> Steps[CollectionInfo]:
        return collection_info((yield from self._get()))

    def put(self, settings: Mapping[str, object], condition: Mapping[str, str] | None = None) -> Steps[CollectionInfo]:
        """Create the collection, or change these settings."""
        request = Request("PUT", self.path, body=settings, write=True)
        request.headers |= condition or {}
        reply = yield from self._cluster.call(request)
        return collection_info(json.loads(reply.body))

    def create(self) -> Steps[None]:
        yield from self.put(self.wanted)
        self._cluster.prepared.add(self._key)

    def change(self, settings: Mapping[str, object], action: str = "") -> Steps[CollectionInfo]:
        """Change the settings of an existing collection. An action is "reindex" or "reembed"."""
        if action:
            yield from self._cluster.call(Request("POST", f"{self.path}/{action}", body=settings, write=True))
        else:
            yield from self._get()  # a PUT would create it
            yield from self.put(settings)
        self.wanted |= {name: value for name, value in settings.items() if name in self.wanted}
        return (yield from self.info())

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
                info = yield from self._open(defaults)
            except Error as error:  # noqa: PERF203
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
            if error.code == "not_found":
                return (yield from self.put({**defaults, **self.wanted}, {"If-None-Match": "*"}))
            if error.code == "forbidden":  # an owner's token can't read settings, and its PUT only compares them
                return (yield from self.put(self.wanted))
            raise
        info = collection_info(found)
        changes = {name: value for name, value in self.wanted.items() if value != getattr(info, name)}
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

    def _get(self) -> Steps[Any]:
        request = Request("GET", self.path, query={"consistency": "linearizable"})
        request.advances_session = True  # so that later reads find the collection on every node
        reply = yield from self._cluster.call(request)
        return json.loads(reply.body)

    @property
    def _key(self) -> tuple[str, str]:
        return self.name, repr(self.wanted)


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
