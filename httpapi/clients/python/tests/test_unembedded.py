"""Results say how many texts a search by meaning has missed."""

import httpx
import pytest

import snipdb
from snipdb._http import Connections


@pytest.mark.parametrize(("sent", "count"), [({"unembedded": 3}, 3), ({}, 0)])
def test_search_and_recall_count_the_texts_without_a_vector(sent: dict[str, int], count: int) -> None:
    body = {"hits": [], "facts": [], "more": False, **sent}
    db = snipdb.Client("http://127.0.0.1:1")
    db._http = Connections(transport=httpx.MockTransport(lambda _: httpx.Response(200, json=body)), verify=False)
    assert db.collection("notes").search("tea").unembedded == count
    assert db.collection("notes").recall("tea").unembedded == count
