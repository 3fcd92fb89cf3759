import os
from collections.abc import Iterator
from uuid import uuid4

import pytest
import snipdb


@pytest.fixture(scope="session")
def db() -> Iterator[snipdb.Client]:
    """Return a client of nodes with an embedder called local. TestPythonLangChain starts them."""
    with snipdb.Client(os.environ["SNIPDB_ENDPOINTS"].split(",")) as client:
        yield client


@pytest.fixture
def name() -> str:
    """Return the name of a collection that is not there yet."""
    return f"langchain-{uuid4()}"
