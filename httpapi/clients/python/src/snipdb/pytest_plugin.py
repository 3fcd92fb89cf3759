"""Fixtures for pytest, which loads this module once the package is installed."""

from collections.abc import Iterator
from typing import Any

import pytest

from ._client import Client
from ._local import local


@pytest.fixture
def snipdb_options() -> dict[str, Any]:
    """Return the arguments of snipdb.local(). Override this fixture, for example to return {"model": "…"}."""
    return {}


@pytest.fixture
def snipdb_client(snipdb_options: dict[str, Any]) -> Iterator[Client]:
    """Return the client of an empty node, which runs for this test alone."""
    with local(**snipdb_options) as client:
        yield client
