import os
from collections.abc import Iterator
from uuid import uuid4

import pytest
import snipdb


@pytest.fixture(scope="session")
def endpoints() -> list[str]:
    """Return the addresses of nodes with an embedder called local. TestPythonLangGraph starts them."""
    return os.environ["SNIPDB_ENDPOINTS"].split(",")


@pytest.fixture(scope="session")
def db(endpoints: list[str]) -> Iterator[snipdb.Client]:
    with snipdb.Client(endpoints) as client:
        yield client


@pytest.fixture
def name() -> str:
    """Return the name of a collection that is not there yet."""
    return f"langgraph-{uuid4()}"
