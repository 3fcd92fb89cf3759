from __future__ import annotations

import base64
import sys
from array import array
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple, TypeAlias, TypeVar

Metadata: TypeAlias = dict[str, Any]
Vector: TypeAlias = Sequence[float]
T = TypeVar("T")


class Owner(NamedTuple):
    """Whom a document belongs to, for example ("agent", "a1")."""

    type: str
    id: str


@dataclass(slots=True)
class Document:
    id: str
    texts: list[str] = field(default_factory=list)
    """Each is searched, and has a vector, on its own."""
    title: str = ""
    metadata: Metadata = field(default_factory=dict)
    owner: Owner | None = None
    vectors: list[list[float] | None] | None = None
    """One for each text, if the call asked for them."""
    embedded: bool = False
    """All texts are known to have their vectors, so that a search by meaning finds them."""
    revision: int = 0
    created_at: datetime | None = None
    updated_at: datetime | None = None
    expires_at: datetime | None = None

    @property
    def text(self) -> str:
        return "\n\n".join(self.texts)


@dataclass(slots=True)
class Hit:
    """A text that was found, with the rest of its document."""

    id: str
    text: str
    score: float
    index: int
    """Which of the document's texts it is."""
    title: str
    metadata: Metadata
    owner: Owner | None
    revision: int
    similarity: float | None
    """The similarity of the vectors, by the collection's metric."""
    text_score: float | None
    """The keyword score."""
    title_matched: bool
    """The title has words of the query."""
    highlights: list[str]
    """HTML, with the found words in <em>."""
    vector: list[float] | None


class Hits(list[Hit]):
    """The hits of a search, best first."""

    warning: str = ""
    """Why only words were searched, or that no document has a field of the filter."""
    exact: bool = True
    """No better hit was missed."""


def as_list(value: T | Iterable[T]) -> list[T]:
    """Take one text or id, or several."""
    if isinstance(value, str):
        return [value]
    if isinstance(value, Iterable):
        return list(value)
    raise TypeError(f"this is neither a text nor several: {value!r:.100}")


def to_base64(vector: Any) -> str:
    """Encode a vector as little-endian float32: half the size of JSON numbers, and quicker to read."""
    if hasattr(vector, "tolist"):  # NumPy's or PyTorch's
        vector = vector.tolist()
    try:
        numbers = array("f", vector)
    except TypeError as error:
        raise TypeError(f"a vector is a sequence of numbers: {error}") from None
    if sys.byteorder == "big":
        numbers.byteswap()
    return base64.b64encode(numbers).decode()


def from_base64(text: str) -> list[float]:
    numbers = array("f", base64.b64decode(text))
    if sys.byteorder == "big":
        numbers.byteswap()
    return numbers.tolist()


def snippets(texts: list[str], vectors: Any, model: str | None) -> list[dict[str, Any]]:
    """Return the texts as the API takes them. A single text may have its vector without a list around it."""
    if vectors is None:
        return [{"content": text} for text in texts]
    vectors = vectors.tolist() if hasattr(vectors, "tolist") else list(vectors)
    if len(texts) == 1 and vectors and not hasattr(vectors[0], "__len__") and vectors[0] is not None:
        vectors = [vectors]
    if len(vectors) != len(texts):
        raise ValueError(f"there are {len(texts)} texts and {len(vectors)} vectors")
    found = []
    for text, vector in zip(texts, vectors, strict=True):
        snippet: dict[str, Any] = {"content": text}
        if vector is not None:
            snippet["vector_base64"] = to_base64(vector)
            if model:
                snippet["model"] = model
        found.append(snippet)
    return found


def owner_json(owner: Sequence[str]) -> dict[str, str]:
    if isinstance(owner, str) or len(owner) != 2:
        raise ValueError(f'an owner is a type and an id, such as ("agent", "a1"), not {owner!r}')
    return {"type": owner[0], "id": owner[1]}


def _time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text.replace("Z", "+00:00")) if text else None  # Python 3.10 knows no Z


def document(raw: Mapping[str, Any]) -> Document:
    found = raw.get("snippets") or []
    vectors = None
    if any("vector_base64" in snippet for snippet in found):
        vectors = [from_base64(s["vector_base64"]) if "vector_base64" in s else None for s in found]
    return Document(
        id=raw["id"],
        texts=[snippet["content"] for snippet in found],
        title=raw.get("title", ""),
        metadata=raw.get("metadata") or {},
        owner=Owner(**raw["owner"]) if raw.get("owner") else None,
        vectors=vectors,
        embedded=bool(found) and all(snippet["embedded"] for snippet in found),
        revision=raw["revision"],
        created_at=_time(raw.get("created_at")),
        updated_at=_time(raw.get("updated_at")),
        expires_at=_time(raw.get("expires_at")),
    )


def hit(raw: Mapping[str, Any]) -> Hit:
    owner = raw.get("owner")
    vector = raw.get("vector_base64")
    return Hit(
        id=raw["id"],
        text=raw["content"],
        score=raw["score"],
        index=raw["index"],
        title=raw["title"],
        metadata=raw["metadata"],
        owner=Owner(**owner) if owner else None,
        revision=raw["revision"],
        similarity=raw.get("similarity"),
        text_score=raw.get("text_score"),
        title_matched=raw.get("title_matched", False),
        highlights=raw.get("highlights", []),
        vector=from_base64(vector) if vector else None,
    )
