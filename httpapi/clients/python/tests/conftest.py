import asyncio
import os
from collections.abc import AsyncIterator, Iterator
from typing import Any
from uuid import uuid4

import pytest

import snipdb


@pytest.fixture(scope="session")
def endpoints() -> list[str]:
    """Return the addresses of nodes with an embedder called local. TestPythonClient starts them."""
    if "SNIPDB_ENDPOINTS" not in os.environ:
        pytest.skip("SNIPDB_ENDPOINTS names no nodes")
    return os.environ["SNIPDB_ENDPOINTS"].split(",")


@pytest.fixture(params=[snipdb.Client, snipdb.AsyncClient])
def db(request: pytest.FixtureRequest, endpoints: list[str]) -> Iterator[Any]:
    client = request.param(endpoints)
    if request.param is snipdb.Client:
        with client:
            yield client
        return
    loop = asyncio.new_event_loop()
    yield Blocking(loop, client)
    loop.run_until_complete(client.close())
    loop.close()


@pytest.fixture
def notes(db: Any) -> Any:
    return db.collection(f"notes-{uuid4()}")


class Blocking:
    """Waits for what an AsyncClient does, so that one test is for both clients."""

    def __init__(self, loop: asyncio.AbstractEventLoop, target: Any) -> None:
        self.loop = loop
        self.target = target

    def collection(self, *args: Any, **more: Any) -> Blocking:
        return Blocking(self.loop, self.target.collection(*args, **more))

    def for_owner(self, owner: Any, **more: Any) -> Blocking:
        return Blocking(self.loop, self.target.for_owner(owner, **more))

    def __getattr__(self, name: str) -> Any:
        async def call(*args: Any, **more: Any) -> Any:
            result = getattr(self.target, name)(*args, **more)
            return [item async for item in result] if isinstance(result, AsyncIterator) else await result

        return lambda *args, **more: self.loop.run_until_complete(call(*args, **more))
