"""Preserves the timestamps and the vectors of a document that is copied."""

from contextlib import suppress

from ._calls import Steps
from ._data import Document, as_owner, omits_vectors, parse_time
from ._errors import Error
from ._scope import Scope
from ._values import json_value


class VectorGuard:
    """Finds the Documents of one call whose copies would lose the vectors that the program has made."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._embedder: str | None = None

    def refusal(self, doc: Document, id: str) -> Steps[Error | None]:
        if not omits_vectors(doc):
            return None
        scope = self._scope
        if self._embedder is None:
            self._embedder = yield from scope._settings.embedder()
        if self._embedder:
            return None
        owner = as_owner(doc.owner or None)
        level = scope._cluster.consistency_in_writes
        keeps_owner = scope.owner in (None, owner)
        stored = (yield from scope.for_owner(owner).get(id, consistency=level)) if keeps_owner else None
        # The original may be edited. Any other stored document lends its vectors only to the same texts.
        if stored and omits_vectors(stored) and (stored.revision == doc.revision or stored.texts == doc.texts):
            return None
        return Error(
            "the copy would lose its vectors, because the document was read without them and the collection has no "
            'embedder. Read it with vectors=True, or to copy only its texts, put {"id": …, "text": …}',
            code="invalid_field", outcome="not_applied", status=422, field="vectors", id=id,
        )  # fmt: skip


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
