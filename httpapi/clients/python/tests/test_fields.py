"""The fields of the results, which programs convert with asdict and astuple, and keep in pickles."""

from __future__ import annotations

import pickle
from dataclasses import astuple, fields, is_dataclass, make_dataclass

import pytest

import snipdb

# A released class gets no further field. Add an attribute instead, as Hit has for its times.
RELEASED = {
    "Change": "id owner deleted document cursor reset",
    "CollectionInfo": (
        "name embedder analyzer metric dimension approximate alpha rerank documents snippets embedded embedding "
        "indexing created_at updated_at ids quota suggest_approximate"
    ),
    "Correction": "typed searched",
    "Document": (
        "id texts title metadata owner vectors embedded revision created_at updated_at expires_at original_times"
    ),
    "Fact": (
        "id text title metadata owner index snippet_count created_at updated_at expires_at relevance matched_id "
        "replaced_by current_id saved_at"
    ),
    "FileResult": "documents snippets ids notes stale deleted",
    "FolderResult": "files skipped",
    "Forgotten": "forgotten former_versions kept not_found notes",
    "Hit": (
        "id text score index title metadata owner revision similarity text_score title_matched highlights vector "
        "relevance"
    ),
    "OperationResult": "id revision",
    "Owner": "type id",
    "Page": "documents next_cursor",
    "Remembered": "id status owner expires_at replaced inherited lost similar notes",
    "Usage": "owner documents bytes",
}


@pytest.mark.parametrize("name", snipdb.__all__)
def test_fields_are_as_released(name: str) -> None:
    cls = getattr(snipdb, name)
    names = [field.name for field in fields(cls)] if is_dataclass(cls) else getattr(cls, "_fields", ())
    assert " ".join(names) == RELEASED.get(name, "")


@pytest.mark.parametrize("lacking", [None, "saved_at"], ids=["a51f90c", "83f7802"])
def test_a_released_fact_loads(monkeypatch: pytest.MonkeyPatch, lacking: str | None) -> None:
    names = [name for name in RELEASED["Fact"].split() if name != lacking]
    released = make_dataclass("Fact", names, slots=True)
    released.__module__ = snipdb.Fact.__module__
    with monkeypatch.context() as patch:
        patch.setattr(f"{released.__module__}.Fact", released)
        saved = pickle.dumps(released(*names))
    assert [*astuple(pickle.loads(saved))] == ([*names, None] if lacking else names)  # noqa: S301
