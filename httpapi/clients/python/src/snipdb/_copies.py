"""The times of a document that is copied or put back in parts.

The nodes take each part for an edit, which changes saved_at, and ends the expiry of a former version.
"""

from __future__ import annotations

import re
from datetime import datetime
from typing import Any


def original_of(new: dict[str, Any], old: dict[str, Any] | None) -> dict[str, Any] | None:
    """Return the version whose times stay when a put replaces a line of an export, or None if it is an edit."""
    if not new.get("created_at"):
        return None
    try:
        if old is None or _instant(_last_change(new)) > _instant(_last_change(old)):
            return new
        return old if _content(new) == _content(old) else None
    except ValueError:  # the nodes have taken a form of a time that no export has
        return None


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


def _content(doc: dict[str, Any]) -> tuple[object, ...]:
    texts = [snippet["content"] for snippet in doc["snippets"]]
    expiry = doc.get("expires_at") and _instant(doc["expires_at"])
    return texts, doc.get("title") or "", doc.get("metadata") or {}, _instant(_written(doc)), expiry
