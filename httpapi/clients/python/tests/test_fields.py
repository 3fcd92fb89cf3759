"""The fields of the results, which programs convert with asdict, pydantic and pandas, and keep in pickles."""

import json
import pickle
import zlib
from base64 import b64decode
from dataclasses import asdict, fields, is_dataclass, replace
from datetime import UTC, datetime
from typing import Any

import httpx
import pandas as pd  # type: ignore[import-untyped]
import pytest
from pydantic import TypeAdapter

import snipdb
from snipdb._http import Connections

RESULTS = [getattr(snipdb, name) for name in snipdb.__all__ if is_dataclass(getattr(snipdb, name))]

# A Hit, a Fact, a Remembered and a FolderResult, as pickled by version 0.2.0 of the client.
RELEASED_RESULTS = """
eJxtU89r1EAU3h/JJptu1aOKV6FCraAHPQgehCoszKH3EibJ276hs5NlMtmuQkEPVgpz2+df4H/nyT/BN8lWWmjCkHnz5v343vflW/zr93jQPad04GeNUauq
OMor6ST58WflaEsvvtMlO0eqIj/k48jBxvG2IB83ZW2BPn342yfxsTIVbGg+9LFTTgP5Afl0CU52KS85pL4wYEn41MJaNao24XbWqKXS0ir3hV1ZqJD3uYXf
7zLlS+lKhIqufYbqDDUv19Ap+ckaSleHlFMLGtbSlNzSYPf4rLQgHVS55KZTbgOcWsLt7ZY+Zsmf4WgcxRxA+NSn4fxrbYKPzWkwK9CMYEvzQXh/0gn94HXF
y2ftqropgc/uJnve34DNSllowg3ho5U8C8jiRqsqbCYFLALYU8KhTwUwtoIRbXnswzJUHAlHgQYfacVdzcdNIX0sF45HyUFv54mfWbDSnP8fW8IltVSGRFv4
/RtmF7LkqfnomL89t4LJxQkmmOIUZ7iPD/AhPhK4x7R0YStweVm3xtF8hE/uxYcH9x8fCnzMdO6oy1lBwu9Z4L5KNouO67K1FozrnWkj1/0cBb4UeCTwFcN7
fYBvbg2B4Qb8+I7J37tQWucWXGvNzSTSNdhCMmd03V5Rge99dgJLWBZgWT93QPtJ46RreSLJTiYUsB928uzbDBKbKoPA4mSr46BuXNgkO9WGK7GpHXR6zHbt
KHMWzAhr1pjsOhn62XGtK7An0LT61s8VL5Tm6C7neRh5VyhhzUEoOo/aAo7+AWz9W4c=
"""


def test_released_results_load() -> None:
    results = pickle.loads(zlib.decompress(b64decode(RELEASED_RESULTS)))  # noqa: S301
    hit, fact, remembered, folder = map(asdict, results)
    for found in (hit, fact):
        assert (found["line"], found["created_at"]) == (7, datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC))
        assert found["before"] == [{"text": "c", "index": 0, "page": 2, "slide": None, "line": 3}]
    assert (remembered["returning"], folder["deleted"], folder["unchanged"]) == (["home"], 4, 0)
    assert pickle.loads(pickle.dumps(results)) == results  # noqa: S301


# A Fact and a Document, as pickled by version 0.1.0.
OLDER_RESULTS = """
eNpNT8FKw0AQbUuDaVVELVT/oB4saY+exUtgT56EUjbZqbvQbMLuptZDQQ8Kwtwcj/6rk1TBZWDm7bx5M+8l+vrudtq3oAkee2sqlU2XK5kHT9i/40yfNEkH
4mpBePTXVzJIwliAedRZ6RoK9i1sA6XdtCcCvZIM9MZJ7LjVM4qwu2LB0HD0KUbBhDWQwLiAIFs5gVH5ZME1hbEKtly0B1UQlnlZ28Afw9yBDKCWskV1pf4h
2FbGgd+jgYM1bKTNmy3DQoZcM5EPEXjooFrLnGH23GrWzoEN+2bs5eZXsX6nTEcY35Z5XTCBbe5Ij3E0T+bJdTLjuE+SmzYeyP/Z1SfYszNij2zW04L9Sn2G
HdLnPD4SeLCBPJTON9ugyEApUPSBsYON8aa0lHb0WOgLoS/bG2D6A75Pn8o=
"""


def test_older_results_load_whole() -> None:
    fact, doc = pickle.loads(zlib.decompress(b64decode(OLDER_RESULTS)))  # noqa: S301
    assert (fact.page, fact.after, fact.line) == (9, [snipdb.Neighbor("next", 1, 2)], None)
    assert doc.original_times == {"created_at": "2020-01-01T00:00:00Z"}


@pytest.mark.parametrize("cls", RESULTS)
def test_a_result_has_only_fields(cls: Any) -> None:
    values = {field.name: field.name for field in fields(cls)}
    result = cls(**values)
    assert result.to_dict() == asdict(result) == values
    attributes = {name for name in dir(result) if not name.startswith("_") and name != "to_dict"}
    assert all(isinstance(getattr(cls, name), property) for name in attributes - values.keys())


@pytest.mark.parametrize(("call", "cls"), [("search", snipdb.Hit), ("recall", snipdb.Fact)])
def test_libraries_keep_a_citation(notes: Any, call: str, cls: Any) -> None:
    notes.put_file(b"# Travel\n\nBook trains.\n\n## Expenses\n\nKeep receipts.\n", name="a.md", owner=("user", "ana"))
    [found] = getattr(notes, call)("receipts", neighbors=1)
    assert (found.line, found.before[0].line) == (7, 3)
    adapter = TypeAdapter(cls)  # as FastAPI sends a response
    sent = adapter.dump_json(adapter.validate_python(found), warnings="error")
    assert adapter.validate_json(sent) == found == replace(found)
    [row] = pd.DataFrame([found]).to_dict("records")
    assert (row["line"], row["before"][0]["line"], row["created_at"]) == (7, 3, found.created_at)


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
