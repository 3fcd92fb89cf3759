"""Folders, files with the same name, batches, and the warning of a collection without an embedder."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest

import snipdb

pytestmark = pytest.mark.filterwarnings("error:snipdb")

READMES = {"billing/README.md": "Refunds are paid.", "shipping/README.md": "Parcels arrive."}


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def test_a_folder_is_stored_by_paths(db: Any, tmp_path: Path) -> None:
    write(tmp_path, READMES | {".env": "KEY=1", "key.pem": "secret", "build/out.md": "Made."})
    (tmp_path / "loop").symlink_to(tmp_path)
    notes = db.collection(f"notes-{uuid4()}", embedder="local", owner=("user", "ana"), ids="per_owner")
    result = notes.put_folder(tmp_path, skip=lambda path: path == "build", wait="embedded")
    assert (result.documents, [*result.files]) == (2, [*READMES])
    assert result.skipped.keys() == {".env", "key.pem", "build", "loop"}
    assert {doc.id: (doc.text, doc.embedded) for doc in notes.list()} == {id: (READMES[id], True) for id in READMES}


@pytest.mark.skipif(sys.platform != "linux", reason="other systems refuse such names")
def test_names_that_are_not_utf8_keep_their_released_ids(notes: Any, tmp_path: Path) -> None:
    notes.put_file(b"A bear.", name="B\ufffdr.md")  # as 5a00bf7 has stored it
    write(tmp_path, {os.fsdecode(b"B\xe4r.md"): "A bear.", os.fsdecode(b"B\xf6r.md"): "Another file."})
    notes.put_folder(tmp_path)
    assert {doc.id: doc.text for doc in notes.list()} == {"B\ufffdr.md": "A bear.", "Bör.md": "Another file."}


def test_a_folder_that_git_ignores_entirely_gives_a_warning(notes: Any, tmp_path: Path) -> None:
    write(tmp_path, {".git/HEAD": "", ".gitignore": "data/*", "data/a.md": "A text."})
    with pytest.warns(RuntimeWarning, match="nothing of.*no_ignore"):
        notes.put_folder(tmp_path / "data")


def test_a_bad_file_does_not_stop_a_folder(notes: Any, tmp_path: Path) -> None:
    write(tmp_path, {"a.docx": "no archive", "b.csv": "id,text\nr1,one\n", "c.csv": "id,text\nr1,two\n"})
    with pytest.warns(RuntimeWarning, match="'c.csv' has replaced"), pytest.raises(snipdb.PutManyError) as refused:
        notes.put_folder(tmp_path)
    assert [(error.id, error.code) for error in refused.value.errors] == [("a.docx", "invalid_file")]
    assert notes.get("r1").text == "two"


def rows(first: int, last: int) -> str:
    return "id,text\n" + "".join(f"r{n},row {n} after {first}\n" for n in range(first, last + 1))


def test_records_with_the_same_ids_give_one_warning(notes: Any, tmp_path: Path) -> None:
    write(tmp_path, {"a.csv": rows(1, 1100), "b.csv": rows(1100, 1101), "c.jsonl": '{"id":"r1050","text":"last"}'})
    with pytest.warns(RuntimeWarning, match="'b.csv' has replaced documents of 'a.csv'.*'r1100'.*one of 2") as seen:
        notes.put_folder(tmp_path)
    assert len(seen) == 1
    assert notes.get("r1050").text == "last"
    with pytest.warns(RuntimeWarning, match="'d.csv' has replaced another text.*id_prefix"):
        notes.put_file(rows(5, 6).encode(), name="d.csv")


def test_records_of_different_owners_are_kept_apart(db: Any, tmp_path: Path) -> None:
    def profiles(user: str, count: int) -> str:
        owner = {"type": "user", "id": user}
        return "\n".join(json.dumps({"id": f"p{n}", "content": f"{user} {n}", "owner": owner}) for n in range(count))

    notes = db.collection(f"notes-{uuid4()}", embedder="local", ids="per_owner")
    write(tmp_path, {"a.jsonl": profiles("ana", 1), "b.jsonl": profiles("bob", 500)})
    notes.put_folder(tmp_path, wait="embedded")
    assert notes.info().embedded == 501
    write(tmp_path, {"c.jsonl": profiles("ana", 1)})
    with pytest.warns(RuntimeWarning, match="'c.jsonl' has replaced documents of 'a.jsonl'.*'p0'"):
        notes.put_folder(tmp_path)


@pytest.mark.parametrize("call", ["put_file", "put_folder"])
def test_the_wait_covers_all_records_of_a_file(db: Any, tmp_path: Path, call: str) -> None:
    notes = db.collection(f"notes-{uuid4()}", embedder="local")
    table = tmp_path / "a.csv"
    table.write_text(rows(1, 1000))
    notes.put_file(table, wait="embedded")  # these rows keep their vectors, so a wait for only them ends at once
    table.write_text(rows(1, 2000))
    getattr(notes, call)(table if call == "put_file" else tmp_path, wait="embedded")
    assert notes.info().embedded == 2000


def test_files_with_the_same_name_give_a_warning(notes: Any, endpoints: list[str], tmp_path: Path) -> None:
    write(tmp_path, READMES)
    first, second = (tmp_path / name for name in READMES)
    notes.put_file(first)
    first.write_text("A new version.")
    notes.put_file(first)
    with pytest.warns(RuntimeWarning, match="billing.*put_folder"):
        assert notes.put_file(second).ids == ["README.md"]
    with snipdb.Client(endpoints) as later:  # another run of the program
        same = later.collection(notes.info().name)
        with pytest.warns(RuntimeWarning, match="replaced another text"):
            same.put_file(first)


def test_bytes_with_the_same_name_give_a_warning(notes: Any) -> None:
    notes.put_file(b"One.", name="r.md")
    notes.put_file(b"One.", name="r.md")
    notes.put_file(b"A new version.", name="r.md", sync=True)
    with pytest.warns(RuntimeWarning, match="'r.md' has replaced another text"):
        notes.put_file(b"Two.", name="r.md")


def test_folders_with_the_same_paths_give_a_warning(notes: Any, endpoints: list[str], tmp_path: Path) -> None:
    write(tmp_path, READMES)
    billing, shipping = tmp_path / "billing", tmp_path / "shipping"
    notes.put_file(b"A single file.", name="README.md")
    with pytest.warns(RuntimeWarning, match="replaced another text.*id_prefix"):
        notes.put_folder(billing)
    write(billing, {"README.md": "A new version."})
    notes.put_folder(billing)
    notes.put_folder(shipping, id_prefix="shipping/")
    with pytest.warns(RuntimeWarning, match="shipping.*billing.*id_prefix"):
        notes.put_folder(shipping)
    with snipdb.Client(endpoints) as later:  # another run of the program
        same = later.collection(notes.info().name)
        write(shipping, {"README.md": "Trucks leave."})
        same.put_folder(shipping, id_prefix="shipping/")
        with pytest.warns(RuntimeWarning, match="replaced another text.*id_prefix"):
            same.put_folder(billing)


def test_empty_files_are_skipped(notes: Any, tmp_path: Path) -> None:
    write(tmp_path, {"__init__.py": "", "a.md": "A text.", "blank.py": " \n"})
    result = notes.put_folder(tmp_path)
    assert [*result.files] == ["a.md"]
    assert result.skipped["__init__.py"] == "empty"


def test_a_batch_refuses_what_it_would_misread(notes: Any) -> None:
    notes.put("p", "kept")
    for operation in ({"op": "delete"}, {"op": "put", "text": "x"}, {"op": "append", "text": "x"}):
        with pytest.raises(ValueError, match="revisions begin at 1"):
            notes.batch([{**operation, "id": "p", "revision": 0}])
    for wrong in ({"op": "delete", "id": "p"}, ["p"]):
        with pytest.raises(TypeError, match="a list of operations"):
            notes.batch(wrong)
    assert notes.get("p").text == "kept"


def test_a_batch_is_atomic(db: Any) -> None:
    notes = db.collection(f"notes-{uuid4()}", owner=("user", "ana"), ids="per_owner")
    notes.put_many({"id": id, "text": id, "metadata": {"kept": 1}} for id in ("log", "old", "tagged"))
    operations = [
        {"op": "put", "id": "new", "text": "new", "new": True},
        {"op": "append", "id": "log", "text": "more"},
        {"op": "update", "id": "tagged", "metadata": {"done": True}},
        {"op": "delete", "id": "missing"},
    ]
    revision = notes.get("old").revision
    with pytest.raises(snipdb.Error) as refused:
        notes.batch([*operations, {"op": "delete", "id": "old", "revision": revision + 1}])
    assert (refused.value.code, refused.value.operation, refused.value.id) == ("revision_mismatch", 4, "old")
    assert {doc.id: doc.texts for doc in notes.list()} == {"log": ["log"], "old": ["old"], "tagged": ["tagged"]}

    results = notes.batch([*operations, {"op": "delete", "id": "old", "revision": revision}])
    assert results[0] == ("new", notes.get("new").revision)
    assert {doc.id: doc.texts for doc in notes.list()} == {"log": ["log", "more"], "new": ["new"], "tagged": ["tagged"]}
    assert notes.get("tagged").metadata == {"kept": 1, "done": True}
    assert notes.batch([]) == []
    for wrong in ({"op": "move", "id": "log"}, {"op": "update", "id": "log", "text": "x"}):
        with pytest.raises(ValueError, match=r"is one of|can't have"):
            notes.batch([wrong])


@pytest.mark.parametrize(
    "call",
    [
        lambda notes: notes.put("a", "coffee", wait="embedded"),
        lambda notes: notes.append("old", "coffee", wait="embedded"),
        lambda notes: notes.put_many([("a", "coffee")], wait="embedded"),
        lambda notes: notes.put_file(b"coffee", name="a.md", wait="embedded"),
        lambda notes: notes.batch([{"op": "put", "text": "coffee"}], wait="embedded"),
        lambda notes: notes.search("espresso"),
    ],
)
def test_a_missing_embedder_gives_one_warning(notes: Any, call: Any) -> None:
    notes.put("old", "tea")
    with pytest.warns(RuntimeWarning, match="has no embedder.*snipctl collection update"):
        call(notes)
    call(notes)


def test_vectors_of_the_program_need_no_embedder(notes: Any) -> None:
    assert notes.put("a", "coffee", vectors=[1, 0], wait="embedded").embedded
    notes.put_many([{"text": "tea", "vectors": [0, 1]}], wait="embedded")
    assert notes.search("espresso") == []
