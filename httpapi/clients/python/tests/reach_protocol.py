"""Shared code of the Python programs that make the calls for the table-driven test in cmd/internal/test/reach."""

import asyncio
import inspect
import json
import sys
import warnings
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

import snipdb


@dataclass
class Request:
    call: str
    id: str
    file: Path
    options: dict[str, Any]

    @property
    def method(self) -> str:
        return self.call.partition(" ")[0]


Call = Callable[[Any, Request], object]
Client = snipdb.Client | snipdb.AsyncClient


def serve(db: Client, call: Call, *classes: type) -> None:
    """Print the public methods that snipdb defines for the classes.

    Then run each request from stdin, and print its outcome.
    """
    own = [base for cls in classes for base in cls.__mro__ if "snipdb" in base.__module__]
    methods = [name for cls in own for name, member in vars(cls).items() if inspect.isfunction(member)]
    public = [name for name in methods if not name.startswith("_") and name != "model_post_init"]  # pydantic adds that
    print(json.dumps(public), flush=True)
    loop = asyncio.new_event_loop()
    for line in sys.stdin:
        print(json.dumps(loop.run_until_complete(_outcome(db, call, json.loads(line)))), flush=True)
    loop.close()


async def _outcome(db: Client, call: Call, raw: dict[str, Any]) -> dict[str, str]:
    options = {name: _value(name, value) for name, value in raw["options"].items()}
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", RuntimeWarning)
        try:
            scope = {"force_owner": True, "owner": options.pop("forced")} if "forced" in options else {}
            if "as" in options:
                scope["owner"] = options.pop("as")
            docs = db.collection(raw["collection"], **scope)
            result = await _completed(call(docs, Request(raw["call"], raw["id"], Path(raw["file"]), options)))
        except (snipdb.Error, TypeError, ValueError) as error:
            return {"refusal": repr(error)}
    files = result.files.values() if isinstance(result, snipdb.FolderResult) else [result]
    notes = [note for file in files if isinstance(file, snipdb.FileResult) for note in file.notes]
    return {"output": repr(result), "warnings": "\n".join(notes + [str(warning.message) for warning in caught])}


async def _completed(result: object) -> object:
    if inspect.isawaitable(result):
        return await result
    if isinstance(result, AsyncIterator):
        return [item async for item in result]
    return list(result) if isinstance(result, Iterator) else result


def _value(name: str, value: Any) -> Any:
    """Convert a condition from JSON to the value that a Python program would pass."""
    if not value:
        return value
    if name in ("as", "forced", "owner"):
        return (value["type"], value["id"])
    if name == "owners":
        return [_value("owner", owner) for owner in value]
    if name.endswith(("_since", "_before")):
        return datetime.fromisoformat(value)
    return value
