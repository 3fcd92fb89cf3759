"""Holds the fields of searches and facts against openapi.json, so that the client drops none."""

import inspect
import json
from pathlib import Path
from typing import Any, get_type_hints

import httpx
import pytest

import snipdb
from snipdb._http import Connections

SCHEMAS = json.loads((Path(__file__).parents[3] / "openapi.json").read_text())["components"]["schemas"]

# The API's fields that have another name here. None marks one that the client leaves out on purpose.
RENAMED = {
    "content": "text",
    "filter": "where",
    "from": "typed",
    "to": "searched",
    "with_embeddings": "vectors",
    "embeddings_base64": "vectors",
    "vector_base64": "vector",
    "vector": None,  # the client asks for base64
    "partial": None,  # a ReturningFact is a pair, which programs unpack
    "ordinary": None,
    "took_ms": None,
}


def sample(schema: dict[str, Any]) -> Any:
    """Return a value of the schema that has every field, and no default value."""
    if "$ref" in schema or "allOf" in schema:
        return sample(SCHEMAS[schema.get("allOf", [schema])[0]["$ref"].rpartition("/")[2]])
    if schema.get("format") == "date-time":
        return "2026-05-08T18:00:00+00:00"
    if schema["type"] == "object":
        return {name: sample(field) for name, field in schema.get("properties", {"n": {"type": "integer"}}).items()}
    if schema["type"] == "array":
        return [sample(schema["items"])]
    return {"string": "AACAPw==", "integer": 7, "number": 0.5, "boolean": True}[schema["type"]]


def assert_kept(sent: Any, shown: Any, path: str) -> None:
    if isinstance(sent, list):
        assert_kept(sent[0], shown[0], path)
    elif not isinstance(sent, dict):
        assert shown == sent, path
    else:
        for name, value in sent.items():
            own = name if name in shown and not isinstance(value, list) else RENAMED.get(name, name)
            if name == "understood":
                assert (shown["speakers"], shown["around"]) == (value["speakers"], [*value["around"].values()])
            elif name == "vector_base64":
                assert shown["vector"] == [1]
            elif own:
                assert own in shown, f"the client drops {path}.{name}"
                assert_kept(value, shown[own], f"{path}.{name}")


@pytest.mark.parametrize(
    ("call", "schema"),
    [("search", "SearchResult"), ("recall", "RecallResult"), ("forget", "ForgetResult")],
)
def test_a_result_has_every_field(call: str, schema: str) -> None:
    sent = sample(SCHEMAS[schema])
    sent.pop("incomplete", None)  # such a response raises an error
    db = snipdb.Client("http://n1:8001")
    db._http = Connections(transport=httpx.MockTransport(lambda _: httpx.Response(200, json=sent)), verify=False)
    assert_kept(sent, getattr(db.collection("notes"), call)("text").to_dict(), schema)


@pytest.mark.parametrize(("call", "schema"), [("search", "SearchInput"), ("recall", "RecallInput")])
def test_a_call_takes_every_field(call: str, schema: str) -> None:
    wanted = {RENAMED.get(name) or name for name in SCHEMAS[schema]["properties"]} - {"owner"}  # the collection's
    assert wanted <= inspect.signature(getattr(snipdb.Collection, call)).parameters.keys()


def test_the_annotations_of_all_calls_can_be_evaluated() -> None:
    """Agent frameworks do so when they turn a call into a tool."""
    for _, call in inspect.getmembers(snipdb.Collection, inspect.isfunction):
        get_type_hints(call)
