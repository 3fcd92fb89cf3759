"""Tables and vectors that come from another database."""

from typing import Any

import httpx
import pytest

import snipdb
from snipdb._http import Connections


def test_the_columns_of_the_vector_and_the_owner_can_be_named(notes: Any) -> None:
    notes.put_file(b'id,text,who,v\n1,tea,ana,"[1,0]"\n', name="rows.csv", vector_field="v", owner_field="who")
    assert [(hit.id, hit.owner) for hit in notes.search(vector=[1, 0])] == [("1", ("user", "ana"))]


def test_the_warning_of_an_import_is_shown() -> None:
    lines = '{"line":1,"status":201,"revision":1}\n{"done":true,"warning":"another model"}\n'
    db = snipdb.Client("http://127.0.0.1:1")
    db._http = Connections(transport=httpx.MockTransport(lambda _: httpx.Response(200, text=lines)), verify=False)
    with pytest.warns(RuntimeWarning, match="another model"):
        db.collection("notes").put_many([("1", "tea")])
