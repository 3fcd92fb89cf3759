"""Preserves the timestamps of a document that is copied, or restored after a failed write.

When a document is written in parts, the nodes treat each part as an edit. An edit changes saved_at. In a former version
of a fact, it also cancels the expiry inherited from the successor. The client corrects both with patches afterwards.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress
from datetime import datetime, timedelta, timezone
from typing import Any, NamedTuple

from ._data import parse_time
from ._values import json_value

EPOCH = datetime.fromtimestamp(0, timezone.utc)
MILLISECOND = timedelta(milliseconds=1)
MAX_EXPIRES_MS = 253_402_300_799_999  # the end of the year 9999, the last time that the API takes


class Version(NamedTuple):
    """A stored version of a document. `line` is the document as an export returns it."""

    revision: int
    updated_at: datetime
    line: bytes


def times_of_copy(original_times: object, created_at: object) -> dict[str, str]:
    """Return the renewed_at and saved_at with which a document was read, so that its copy can keep them.

    They are left out if the program has changed the document's creation time since.
    """
    times = json_value(original_times, "original_times") or {}
    if not isinstance(times, dict) or times.keys() - {"created_at", "renewed_at", "saved_at"}:
        raise ValueError(f"original_times must be as a Document has them, not {original_times!r:.100}")
    if isinstance(created_at, str):  # the Document is from JSON
        with suppress(ValueError):  # leave other formats for the node to validate
            created_at = parse_time(created_at)
    return times if parse_time(times.pop("created_at", None)) == created_at else {}


def time_patches(new: dict[str, Any], replaced: Version | None) -> list[dict[str, Any]]:
    """Return the patches that give a document written in parts the timestamps that a single put would have set.

    expires_at and saved_at get separate patches, so that the expiry is set even if an older cluster refuses saved_at.
    """
    old = json.loads(replaced.line) | {"updated_at": replaced.updated_at.isoformat()} if replaced else None
    patches: list[dict[str, Any]] = []
    if new.get("expires_at"):
        patches.append({"expires_at": _expiry_after(new, old)})
    if saved_at := _saved_after(new, old):
        patches.append({"saved_at": saved_at})
    return patches


def _expiry_after(new: dict[str, Any], old: dict[str, Any] | None) -> str | None:
    """Return the expiry that the nodes would store for a single put with expires_at.

    That is normally the given expiry. The exception is a former version of a fact that has inherited this expiry from
    its successor: if the put changes the text, the document gets its original expiry back.
    """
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
    """Return the saved_at that a single put would store, or None if the put is an edit and gets the current time."""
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
    # Python 3.10 can't parse the suffix Z, and accepts only 3 or 6 digits of fractional seconds.
    as_stored = re.sub(r"\.\d+", lambda fraction: f"{fraction[0]}00"[:4], text).replace("Z", "+00:00")
    return (datetime.fromisoformat(as_stored) - EPOCH) // MILLISECOND


def _texts(doc: dict[str, Any]) -> list[str]:
    return [snippet["content"] for snippet in doc["snippets"]]


def _expiry(doc: dict[str, Any]) -> int | None:
    return _unix_ms(doc["expires_at"]) if doc.get("expires_at") else None


def _content(doc: dict[str, Any]) -> tuple[object, ...]:
    # The round trip through JSON turns all keys into strings, so that they can be sorted.
    as_sent = json.loads(json.dumps(doc.get("metadata") or {}))
    metadata = json.dumps(as_sent, sort_keys=True)  # compare as JSON, because in Python 1 == True
    return _texts(doc), doc.get("title") or "", metadata, _unix_ms(_written(doc)), _expiry(doc)
