"""Preserves the timestamps of a document that is copied."""

from contextlib import suppress

from ._data import parse_time
from ._values import json_value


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
