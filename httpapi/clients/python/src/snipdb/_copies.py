"""The times of a document that is copied or put back.

The nodes take each part of a document for an edit, which changes saved_at, and ends the expiry of a former version.
"""

from __future__ import annotations

import json
import re
from datetime import datetime, timedelta, timezone
from time import monotonic
from typing import Any, NamedTuple

from ._calls import Request, Steps
from ._cluster import Cluster
from ._data import Document, parse_time
from ._errors import Error

PROBE_TTL = 60  # seconds for which a client remembers whether its cluster stores the times
PROBE_REFUSALS = (400, 403, 404)  # a write may pass all the same, or create the collection
OLD_CLUSTER_WARNING = "the cluster is too old to store when copies were last changed; they keep only their created_at"

EPOCH = datetime.fromtimestamp(0, timezone.utc)
MILLISECOND = timedelta(milliseconds=1)
MAX_EXPIRES_MS = 253_402_300_799_999  # the end of the year 9999, the last time that the API takes


class Version(NamedTuple):
    """A stored document, with its line of an export."""

    revision: int
    updated_at: datetime
    line: bytes


def times_of_copy(doc: object, cluster: Cluster, path: str, *, begun: bool) -> Steps[dict[str, str]]:
    """Return the renewed_at and saved_at with which a document is put into the collection at a path.

    `begun` says that the call may have stored other documents.
    """
    if not isinstance(doc, Document) or not doc.original_times:
        return {}
    times = dict(doc.original_times)
    if parse_time(times.pop("created_at")) != doc.created_at:  # the program has dated it anew
        return {}
    if monotonic() >= cluster.stores_times_until:
        cluster.stores_times = yield from _stores_times(cluster, path, begun=begun)
        cluster.stores_times_until = monotonic() + PROBE_TTL
    if not cluster.stores_times:
        cluster.warn_once(OLD_CLUSTER_WARNING)
        return {}
    return times


def _stores_times(cluster: Cluster, path: str, *, begun: bool) -> Steps[bool]:
    """Ask for a list with the times, which a cluster refuses if it can't store them."""
    query = {"with_saved_at": "true", "limit": 1, "partial": "true", "consistency": "local"}
    try:
        yield from cluster.call(Request("GET", f"{path}/docs", query=query))
    except Error as error:
        if error.status not in PROBE_REFUSALS:
            error.outcome = "unknown" if begun else "not_applied"
            raise
        return error.code != "invalid_parameter"
    return True


def time_patches(new: dict[str, Any], replaced: Version | None) -> list[dict[str, Any]]:
    """Return the patches that give parts the times of one put.

    They are separate, because an older cluster refuses saved_at.
    """
    old = json.loads(replaced.line) | {"updated_at": replaced.updated_at.isoformat()} if replaced else None
    patches: list[dict[str, Any]] = []
    if new.get("expires_at"):
        patches.append({"expires_at": _expiry_after(new, old)})
    if saved_at := _saved_after(new, old):
        patches.append({"saved_at": saved_at})
    return patches


def _expiry_after(new: dict[str, Any], old: dict[str, Any] | None) -> str | None:
    """Return the expiry after a put that has one. A former version's new text must not expire with its successor."""
    given: str = new["expires_at"]
    if old is None or _texts(new) == _texts(old) or _expiry(new) != _expiry(old):
        return given
    mark = (old.get("metadata") or {}).get("_snipdb_replaced_text")
    if not isinstance(mark, dict) or mark.get("expires_ms") != _unix_ms(given):
        return given
    own = mark.get("own_expires_ms")
    if own == 0:
        return None
    if isinstance(own, int) and _unix_ms(given) < own <= MAX_EXPIRES_MS:
        return (EPOCH + own * MILLISECOND).isoformat()
    return given


def _saved_after(new: dict[str, Any], old: dict[str, Any] | None) -> str | None:
    """Return the time of the last change after a put, or None for an edit."""
    if not new.get("created_at"):
        return None
    if old is None:
        return _last_change(new)
    was_copy = _unix_ms(_last_change(old)) < _unix_ms(old["updated_at"])
    if was_copy and _unix_ms(_last_change(new)) > _unix_ms(_last_change(old)):
        return _last_change(new)
    return _last_change(old) if _content(new) == _content(old) else None


def _written(doc: dict[str, Any]) -> str:
    return str(doc.get("renewed_at") or doc.get("created_at"))


def _last_change(doc: dict[str, Any]) -> str:
    return doc.get("saved_at") or _written(doc)


def _unix_ms(text: str) -> int:
    # Python 3.10 knows no Z, and not every length of a fraction.
    as_stored = re.sub(r"\.\d+", lambda fraction: f"{fraction[0]}00"[:4], text).replace("Z", "+00:00")
    return (datetime.fromisoformat(as_stored) - EPOCH) // MILLISECOND


def _texts(doc: dict[str, Any]) -> list[str]:
    return [snippet["content"] for snippet in doc["snippets"]]


def _expiry(doc: dict[str, Any]) -> int | None:
    return _unix_ms(doc["expires_at"]) if doc.get("expires_at") else None


def _content(doc: dict[str, Any]) -> tuple[object, ...]:
    as_sent = json.loads(json.dumps(doc.get("metadata") or {}))  # whose keys are all strings, and can be sorted
    metadata = json.dumps(as_sent, sort_keys=True)  # as JSON, because 1 == True
    return _texts(doc), doc.get("title") or "", metadata, _unix_ms(_written(doc)), _expiry(doc)
