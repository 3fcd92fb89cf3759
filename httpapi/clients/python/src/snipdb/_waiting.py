"""wait="embedded": polls the documents of a call for as long as they get vectors."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass
from time import monotonic
from typing import TypeAlias

from ._calls import Reply, Request, Sleep, Steps
from ._cluster import warn
from ._conditions import id_portions
from ._data import Owner
from ._errors import Error
from ._scope import Scope, consistency_query

OwnerIds: TypeAlias = tuple[Owner | None, list[str]]

FIRST_PAUSE = 0.05  # seconds between polls
MAX_PAUSE = 1.0


@dataclass(slots=True)
class _Portion:
    """Documents that one request polls."""

    owner: Owner | None
    ids: list[str]
    missing: int | None = None
    """The fewest texts without a vector that a poll has found."""


class VectorWait:
    """The wait of one call. It ends early at a timeout that the caller has set, or else after one without progress."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._began = monotonic()
        self._gave_up = False

    def after(self, reply: Reply, written: Iterable[OwnerIds]) -> Steps[bool]:
        """Go on after a write for which the node has waited, and return whether all texts have their vectors."""
        if reply.status != 202:
            return True
        if "has no embedder" in reply.headers.get("x-snipdb-warning", ""):  # the caller has got that warning
            return False
        return (yield from self._wait(written))

    def poll(self, written: Iterable[OwnerIds]) -> Steps[bool]:
        """Wait after writes for which the nodes haven't waited. The collection must have an embedder."""
        if self._gave_up:  # each further wait would take another timeout
            return False
        self._began = monotonic()
        return (yield from self._wait(written))

    def poll_if_embedder(self, written: Iterable[OwnerIds]) -> Steps[bool]:
        try:
            embedder = yield from self._scope._settings.embedder()
        except Error as error:
            return self._warn(error.detail)
        if not embedder:
            self._scope._settings.warn_of_no_embedder()
            return False
        return (yield from self.poll(written))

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
        """Poll until all texts have their vectors. Return False after a stall; the deadline is an Error."""
        cluster = self._scope._cluster
        deadline = self._began + cluster.timeout if cluster.has_own_timeout else math.inf
        progressed = self._began
        pause = FIRST_PAUSE
        while portions:
            began = monotonic()
            is_stalled = began - progressed >= cluster.timeout
            for portion in portions:
                scope = self._scope.for_owner(portion.owner).until(deadline)
                if (yield from _has_advanced(scope, portion)):
                    progressed = monotonic()
                    is_stalled = False
                if portion.ids and not is_stalled:  # the later portions matter only before giving up
                    break
            portions = [portion for portion in portions if portion.ids]
            if not portions:
                yield from _advance_session(scope)
            elif is_stalled:
                self._gave_up = progressed == self._began  # otherwise the embedder may only have refused some texts
                return False
            else:
                now = monotonic()
                yield Sleep(max(min(max(pause, now - began), deadline - now), 0))  # slow polls get long pauses
                pause = min(1.25 * pause, MAX_PAUSE)
        return True

    def _warn(self, reason: str) -> bool:
        warn(
            f'the texts are stored in "{self._scope.name}", but the wait for their vectors has ended early: {reason}. '
            "A search by meaning misses a text until it is embedded; info() shows the embedder's progress"
        )
        return False


def _has_advanced(scope: Scope, portion: _Portion) -> Steps[bool]:
    """Take the finished documents out of a portion, and return whether it has got vectors since the last poll."""
    docs = yield from scope._read_many(portion.ids, {"with_snippets": "true"})
    # Without an owner, ids find the namesakes of all owners too.
    ownerless = {doc["id"] for doc in docs if not doc.get("owner")}
    own = [doc for doc in docs if not doc.get("owner") or doc["id"] not in ownerless]
    texts = [(doc["id"], snippet["embedded"]) for doc in own for snippet in doc.get("snippets", ())]
    missing = [id for id, embedded in texts if not embedded]
    before = len(texts) if portion.missing is None else portion.missing
    portion.ids = [*dict.fromkeys(missing)]
    portion.missing = min(before, len(missing))
    return len(missing) < before


def _advance_session(scope: Scope) -> Steps[None]:
    """Make later reads include the vectors, which other nodes may not have yet."""
    newest = Request("GET", scope._path + "/docs", query={"limit": 1, **consistency_query("linearizable")})
    newest.advances_session = True
    yield from scope._cluster.call(newest)
