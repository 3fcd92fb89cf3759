"""The fields of the results, which programs convert with asdict and astuple, and keep in pickles."""

import json
import pickle
from base64 import b64decode
from dataclasses import astuple, field, fields, is_dataclass, make_dataclass
from typing import Any

import httpx
import pytest

import snipdb
from snipdb._http import Connections

# Don't add a dataclass field to a released class, because that changes the results of asdict and astuple. Add a plain
# attribute instead, as Hit does for its timestamps.
RELEASED = {
    "Boost": "name factor points",
    "Change": "id owner deleted document cursor reset",
    "CollectionInfo": (
        "name embedder analyzer metric dimension approximate alpha rerank documents snippets embedded embedding "
        "indexing created_at updated_at ids quota suggest_approximate"
    ),
    "Correction": "typed searched",
    "Document": (
        "id texts title metadata owner vectors embedded revision created_at updated_at expires_at original_times"
    ),
    "Evidence": "rank score points words",
    "Explanation": "text vector boosts",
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
    "Neighbor": "text index page slide",
    "OperationResult": "id revision",
    "Owner": "type id",
    "Page": "documents next_cursor",
    "Remembered": "id status owner expires_at replaced inherited lost similar notes",
    "ReturningFact": "id text",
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


@pytest.mark.parametrize("name", ["Fact", "Hit"])
def test_pickles_load_with_and_without_a_page(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    names = RELEASED[name].split()
    current = getattr(snipdb, name)(*names)
    current.page = 9
    new_pickle = pickle.dumps(current)
    released = make_dataclass(name, names, slots=name == "Fact")
    released.__module__ = current.__module__
    with monkeypatch.context() as patch:
        patch.setattr(f"{released.__module__}.{name}", released)
        old_pickle = pickle.dumps(released(*names))
    assert [pickle.loads(saved).page for saved in (old_pickle, new_pickle)] == [None, 9]  # noqa: S301


def test_a_fact_keeps_its_neighbors_in_a_pickle() -> None:
    values: list[Any] = RELEASED["Fact"].split()
    fact: Any = snipdb.Fact(*values)
    fact.after = [snipdb.Neighbor("next", 1, 2, None)]
    assert pickle.loads(pickle.dumps(fact)).after == fact.after  # noqa: S301
    released = snipdb.Fact.__new__(snipdb.Fact, (9, None))  # what a pickle without neighbors calls
    assert (released.page, released.before, released.after) == (9, (), ())


@pytest.mark.parametrize("name", RELEASED)
def test_to_dict_has_every_field(name: str) -> None:
    names = RELEASED[name].split()
    result = getattr(snipdb, name)(**{name: name for name in names})
    assert json.loads(json.dumps(result.to_dict())).items() >= {name: name for name in names}.items()


@pytest.mark.parametrize(("call", "key"), [("search", "hits"), ("recall", "facts")])
def test_a_result_is_complete_as_json_and_when_printed(notes: Any, call: str, key: str) -> None:
    slides = ["# Slide 1\n\nhook", "# Slide 3: Costs\n\ncrane"]
    doc = notes.put("a.pptx", slides, metadata={"format": "powerpoint"}, owner=("user", "ana"))
    found = getattr(notes, call)("crane", neighbors=1)
    sent = json.loads(json.dumps(found.to_dict()))
    assert (sent[key], sent["warning"], sent["corrections"]) == ([found[0].to_dict()], "", [])
    expected = {
        "slide": 3,
        "before": [{"text": slides[0], "index": 0, "page": None, "slide": 1, "line": None}],
        "after": [],
        "created_at": doc.created_at.isoformat(),
        "owner": {"type": "user", "id": "ana"},
    }
    assert {name: sent[key][0][name] for name in expected} == expected
    for part in ("slide=3", "before=[Neighbor(", f"created_at={doc.created_at!r}"):
        assert part in repr(found)
    assert "vector" not in repr(found)


def test_nested_results_become_json(notes: Any) -> None:
    notes.put("n1", "text", owner=("user", "ana"))
    assert notes.page().to_dict()["documents"][0]["owner"] == {"type": "user", "id": "ana"}
    folder = snipdb.FolderResult({"a.md": snipdb.FileResult(1, 2, ["a.md"], [])})
    assert folder.to_dict()["files"]["a.md"]["snippets"] == 2


@pytest.mark.parametrize("name", ["Fact", "Hit"])
def test_a_subclass_keeps_its_own_page(name: str) -> None:
    """Programs written for older clients may define `page` in a subclass, and derive it from the text."""
    values = RELEASED[name].split()
    bases = (getattr(snipdb, name),)
    with_field = make_dataclass("Cited", [("page", int, field(default=0))], bases=bases)
    with_property = type("Cited", bases, {"page": property(lambda _: 9)})
    for cited in (with_field(*values, page=9), with_property(*values)):
        assert (cited.page, cited.slide) == (9, None)


# Client("http://n1:8001").collection("notes", owner=("user", "ana")), as pickled by an earlier release.
RELEASED_COLLECTION = """
gASVyQMAAAAAAACMDnNuaXBkYi5fY2xpZW50lIwKQ29sbGVjdGlvbpSTlCmBlH2UKIwHX2NsaWVudJRoAIwGQ2xpZW50lJOUKYGUfZQojAhfY2x1c3RlcpSM
D3NuaXBkYi5fY2x1c3RlcpSMB0NsdXN0ZXKUk5QpgZR9lCiMBW5vZGVzlIwNc25pcGRiLl9ub2Rlc5SMBU5vZGVzlJOUKYGUfZQojAVfbG9ja5SMD3NuaXBk
Yi5fcHJvY2Vzc5SMClBlclByb2Nlc3OUk5RoF4wIbmV3X2xvY2uUk5SFlFKUjAVfbGlzdJRdlGgRjAROb2RllJOUKYGUTn2UKIwKZG93bl91bnRpbJRHAAAA
AAAAAACMBWZhaWxzlEsAjAJpZJSMAJSMB2xlYXJuZWSUiYwHcHJvYmluZ5SJjAN1cmyUjA5odHRwOi8vbjE6ODAwMZR1hpRiYYwJZW5kcG9pbnRzlF2UaCth
jAdzY2hlbWVzlI+UKIwEaHR0cJSQjAdfbGVhZGVylE6MBV9uZXh0lEsAdWKMB3Nlc3Npb26UaAuMB1Nlc3Npb26Uk5QpgZR9lChoFmgZaBuFlFKUjAVfc2Vl
bpRoJ0sAhpR1YowGYnVkZ2V0lGgLjAZCdWRnZXSUk5QpgZR9lChoFmgZaBuFlFKUjAdfdG9rZW5zlEdAWQAAAAAAAIwDX2F0lEdAq3C5dCFCo3VijAd0aW1l
b3V0lEsejAdoZWFkZXJzlH2UKIwKdXNlci1hZ2VudJSME3NuaXBkYi1weXRob24vMC4xLjCUjAZhY2NlcHSUjCNhcHBsaWNhdGlvbi9qc29uO3Byb2ZpbGU9
dGltZXMsICovKpSMD2FjY2VwdC1lbmNvZGluZ5SMCGlkZW50aXR5lHWMCHByZXBhcmVklI+UjAZ3YXJuZWSUj5SMCHVwbG9hZGVklH2UdWKMCl9jZXJ0c19k
aXKUTnVijAZfY2FsbHOUjBJzbmlwZGIuX2NvbGxlY3Rpb26UjAVDYWxsc5STlCmBlH2UKGgKaA6MCV9zZXR0aW5nc5SMEHNuaXBkYi5fc2V0dGluZ3OUjAhT
ZXR0aW5nc5STlCmBlH2UKGgKaA6MBG5hbWWUjAVub3Rlc5SMBHBhdGiUjBUvdjEvY29sbGVjdGlvbnMvbm90ZXOUjAZ3YW50ZWSUfZSMCm1heV9jcmVhdGWU
iHVijAVfcGF0aJRoZWhiaGOMBW93bmVylIwMc25pcGRiLl9kYXRhlIwFT3duZXKUk5SMBHVzZXKUjANhbmGUhpSBlHViaGJoY2hqaHF1Yi4=
"""


def test_a_released_collection_loads() -> None:
    """A task queue can hold a collection that an older client has pickled, while its workers are upgraded."""

    def answer(request: httpx.Request) -> httpx.Response:
        assert (request.url.host, request.url.params["owner_id"]) == ("n1", "ana")
        return httpx.Response(200, json={"documents": 3, "exact": True})

    notes = pickle.loads(b64decode(RELEASED_COLLECTION))  # noqa: S301
    notes._client._http = Connections(transport=httpx.MockTransport(answer), verify=False)
    assert notes.count() == 3
