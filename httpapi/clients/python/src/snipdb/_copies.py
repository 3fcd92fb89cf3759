"""The times of a document that is copied or put back in parts.

The nodes take each part for an edit, which changes saved_at, and ends the expiry of a former version.
"""

from __future__ import annotations

import json
import re
from datetime import datetime
from typing import Any


def original_of(new: dict[str, Any], old: dict[str, Any] | None) -> dict[str, Any] | None:
    """Return the version whose times stay when a put replaces a line of an export, or None if it is an edit."""
    if not new.get("created_at"):
        return None
    if old is None:
        return new
    try:
        if _instant(_last_change(new)) <= _instant(_last_change(old)):
            return old if _content(new) == _content(old) else None
        # This expiry is left to the nodes: a former version's new text must not expire with its successor.
        may_be_inherited = _texts(new) != _texts(old) and _expiry(new) == _expiry(old)
    except ValueError:  # the nodes have taken a form of a time that no export has
        return None
    return new | {"expires_at": None} if may_be_inherited else new


def time_patches(original: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the patches that restore the times. They are separate, because an older cluster refuses saved_at."""
    expiry = [{"expires_at": original["expires_at"]}] if original.get("expires_at") else []
    return [*expiry, {"saved_at": _last_change(original)}]


def _written(doc: dict[str, Any]) -> str:
    return str(doc.get("renewed_at") or doc.get("created_at"))


def _last_change(doc: dict[str, Any]) -> str:
    return doc.get("saved_at") or _written(doc)


def _instant(text: str) -> float:
    as_stored = re.sub(r"(\.\d{3})\d+", r"\1", text)  # the nodes keep milliseconds
    return datetime.fromisoformat(as_stored.replace("Z", "+00:00")).timestamp()  # Python 3.10 knows no Z


def _texts(doc: dict[str, Any]) -> list[str]:
    return [snippet["content"] for snippet in doc["snippets"]]


def _expiry(doc: dict[str, Any]) -> float | None:
    return _instant(doc["expires_at"]) if doc.get("expires_at") else None


def _content(doc: dict[str, Any]) -> tuple[object, ...]:
    as_sent = json.loads(json.dumps(doc.get("metadata") or {}))  # whose keys are all strings, and can be sorted
    metadata = json.dumps(as_sent, sort_keys=True)  # as JSON, because 1 == True
    return _texts(doc), doc.get("title") or "", metadata, _instant(_written(doc)), _expiry(doc)
