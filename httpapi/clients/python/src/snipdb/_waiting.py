"""Implements wait="embedded": polls the written documents for as long as new vectors keep arriving."""

import json
import math
from collections.abc import Iterable
from dataclasses import dataclass
from time import monotonic
from typing import Any

from ._calls import Reply, Request, Sleep, Steps
from ._cluster import warn, warns_of_no_embedder
from ._conditions import id_portions
from ._data import Owner
from ._errors import Error
from ._scope import Scope, consistency_query

OwnerIds = tuple[Owner | None, list[str]]

FIRST_PAUSE = 0.05  # seconds between polls
MAX_PAUSE = 1.0


@dataclass(slots=True)
class _Portion:
    """Documents that one request polls."""

    owner: Owner | None
    ids: list[str]
    missing: int | None = None
    """The lowest number of texts without a vector that any poll has found, or None before the first poll."""


class VectorWait:
    """Waits for the vectors of one call's documents.

    If the caller has set a timeout, it limits each wait: put_many, for example, waits once per batch. Otherwise a wait
    gives up once no new vector has arrived for the length of the default timeout.
    """

    def __init__(self, scope: Scope, *, only_texts: bool = False) -> None:
        self._scope = scope
        self._only_texts = only_texts  # the write neither puts a document nor sets a title
        self._revision = 0  # of the write, if its response has one
        self._began = monotonic()
        self._gave_up = False

    def after(self, reply: Reply, written: Iterable[OwnerIds]) -> Steps[bool]:
        """Return whether all texts have their vectors, after a write that has asked the node to wait for them.

        If the node's wait has ended early (status 202), the client first continues the wait by polling.
        """
        if reply.status != 202:
            return True
        # No vectors will come without an embedder. The caller has already been shown the node's warning.
        if warns_of_no_embedder(reply.headers):
            return False
        self._revision = json.loads(reply.body).get("revision", 0)
        return (yield from self._wait(written))

    def restart(self) -> bool:
        """Begin the wait for another write of the call. Return False if the call has given up waiting."""
        self._began = monotonic()
        return not self._gave_up

    def poll(self, written: Iterable[OwnerIds], *, needs_embedder: bool = True) -> Steps[bool]:
        """Wait for the vectors of writes for which no node has waited to the end."""
        # Once the call has given up, don't spend another timeout on each of its later writes.
        if self._gave_up:
            return False
        try:
            embedder = yield from self._scope._settings.embedder()
        except Error as error:
            return self._warn(error.detail)
        if embedder:  # which may also replace the caller's vectors
            return (yield from self._wait(written))
        if needs_embedder:
            self._scope._settings.warn_of_no_embedder()
        return not needs_embedder

    def _wait(self, written: Iterable[OwnerIds]) -> Steps[bool]:
        by_owner: dict[Owner | None, list[str]] = {}
        for owner, ids in written:
            by_owner.setdefault(owner, []).extend(ids)
        portions = [_Portion(owner, some) for owner, ids in by_owner.items() for some in id_portions(ids)]
        try:
            if (yield from self._follow(portions)):
                return True
        except Error as error:  # the write has succeeded, and must not seem to have failed
            self._gave_up = True
            return self._warn(error.detail)
        return self._warn(f"none of them got a vector for {self._scope._cluster.timeout:g} seconds")

    def _follow(self, portions: list[_Portion]) -> Steps[bool]:
        """Poll until all texts have vectors. Return False if vectors stop arriving; raise Error at the deadline."""
        cluster = self._scope._cluster
        deadline = self._began + cluster.timeout if cluster.has_own_timeout else math.inf
        progressed = self._began
        pause = FIRST_PAUSE
        while portions:
            began = monotonic()
            is_stalled = began - progressed >= cluster.timeout
            for portion in portions:
                scope = self._scope.for_owner(portion.owner).until(deadline)
                if (yield from self._has_advanced(scope, portion)):
                    progressed = monotonic()
                    is_stalled = False
                # A round normally stops at the first unfinished portion. Only when the wait is about to give up does it
                # check the later portions for progress too.
                if portion.ids and not is_stalled:
                    break
            portions = [portion for portion in portions if portion.ids]
            if not portions:
                yield from _advance_session(scope)
            elif is_stalled:
                # Skip the call's later waits only if no vector has arrived at all. If some have, the embedder works,
                # and may just have refused the remaining texts.
                self._gave_up = progressed == self._began
                return False
            else:
                now = monotonic()
                yield Sleep(max(min(max(pause, now - began), deadline - now), 0))  # slow polls get long pauses
                pause = min(1.25 * pause, MAX_PAUSE)
        return True

    def _has_advanced(self, scope: Scope, portion: _Portion) -> Steps[bool]:
        """Remove the fully embedded documents from a portion, and report whether any new vectors have arrived."""
        query = {"with_snippets": "true"} | consistency_query(scope._cluster.consistency_in_writes)
        docs = yield from scope._read_many(portion.ids, query)
        # If ids are per owner, a read without an owner also returns every owner's document with the same id. Ignore
        # those documents if there is an ownerless one, because that is the one that was written.
        ownerless = {doc["id"] for doc in docs if not doc.get("owner")}
        own = [doc for doc in docs if not doc.get("owner") or doc["id"] not in ownerless]
        missing = [doc["id"] for doc in own for text in doc.get("snippets", ()) if not text["embedded"]]
        # The first poll has no earlier count to compare with, so it works out how many vectors the write left missing.
        before = sum(map(self._missing_after_write, own)) if portion.missing is None else portion.missing
        portion.ids = [*dict.fromkeys(missing)]
        portion.missing = min(before, len(missing))
        return len(missing) < before

    def _missing_after_write(self, doc: dict[str, Any]) -> int:
        """Return how many of a document's texts lacked a vector right after the write.

        A text with an earlier revision than the write's normally had its vector. But if some earlier texts lack theirs
        after a put or a new title, the others may have got theirs while the node waited, so all texts count.
        """
        texts = doc.get("snippets", ())
        revision = self._revision or doc["revision"]
        earlier = [text["embedded"] for text in texts if text.get("revision", revision) < revision]
        may_all_be_new = not self._only_texts and not all(earlier)
        return len(texts) if may_all_be_new else len(texts) - earlier.count(True)

    def _warn(self, reason: str) -> bool:
        warn(
            f'the texts are stored in "{self._scope.name}", but the wait for their vectors has ended early: {reason}. '
            "A search by meaning misses a text until it is embedded; info() shows the embedder's progress"
        )
        return False


def _advance_session(scope: Scope) -> Steps[None]:
    """Advance the session to the newest log index, so that later reads see the vectors even on a lagging node."""
    newest = Request("GET", scope._path + "/docs", query={"limit": 1, **consistency_query("linearizable")})
    newest.advances_session = True
    yield from scope._cluster.call(newest)
