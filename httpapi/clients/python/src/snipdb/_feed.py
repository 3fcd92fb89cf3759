"""Reads the change feed of a collection, one page at a time."""

import json
import random
from collections.abc import Iterable, Mapping
from typing import Any

from ._calls import Request, Sleep, Steps
from ._cluster import Cluster, log, retry_of
from ._data import Change, document, owner_of
from ._errors import Error

MAX_WAIT = 25.0  # seconds of a long poll by default; many proxies close a connection that is idle for 30
OUTAGE_PAUSE = 1.0  # seconds, on average, after a request has failed at all nodes


class Feed:
    """A consumer's position in the feed."""

    def __init__(self, cluster: Cluster, path: str, query: Mapping[str, Any], cursor: str, max_wait: float) -> None:
        """`cursor` is empty at the beginning. `max_wait` is 0 unless the consumer follows the feed."""
        self._cluster = cluster
        self._path = f"{path}/changes"
        self._query = query
        self._max_wait = max_wait
        self._connected = False
        self.cursor = cursor
        self.caught_up = False
        """The last page had all remaining changes."""

    def page(self) -> Steps[Iterable[Change]]:
        """Return the next changes, or a reset."""
        before, wait, self.caught_up = self.cursor, self._max_wait if self.caught_up else 0, False
        try:
            page = yield from self._read(wait)
        except Error as error:
            if error.code == "cursor_expired" and before:
                self.cursor = ""
                return [Change(reset=True)]
            # An outage doesn't end a feed that is followed. But the first request fails as other calls do, so that
            # a wrong address is noticed.
            if not (self._max_wait and self._connected and _transient(error)):
                raise
            log.warning("still trying to read %s: %s", self._path, error)
            yield Sleep(random.uniform(0.5, 1.5) * OUTAGE_PAUSE)
            return []
        self.cursor, self.caught_up, self._connected = page["cursor"], not page["more"], True
        # The page's cursor is behind its last change. Whoever stops earlier must read the page again.
        changes = [_change(raw, before) for raw in page["changes"]]
        if changes:
            changes[-1].cursor = self.cursor
        return changes

    def _read(self, wait: float) -> Steps[Any]:
        # The first page has a single change, so that every change comes with a cursor. A consumer that resumed without
        # one would never learn that a document which it already has was deleted.
        query = {**self._query, **({"cursor": self.cursor} if self.cursor else {"limit": 1})}
        request = Request("GET", self._path, query=query)
        request.max_wait = wait
        try:
            reply = yield from self._cluster.call(request)
        except Error as error:
            if error.code != "wrong_cluster":
                raise
            # The session was from before a restore, and has been reset. Now the node can judge the cursor.
            reply = yield from self._cluster.call(request)
        return json.loads(reply.body)


def _transient(error: Error) -> bool:
    lost = not error.code and error.status < 300  # no response, or one that was cut off
    return lost or bool(retry_of(error.code, error.status))


def _change(raw: Mapping[str, Any], cursor: str) -> Change:
    return Change(
        id=raw["id"],
        owner=owner_of(raw),
        deleted=raw["deleted"],
        document=None if raw["deleted"] else document(raw["document"]),
        cursor=cursor or None,
    )
