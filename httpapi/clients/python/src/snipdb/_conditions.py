"""Converts the conditions of a call (filter, owners and times) to request parameters.

An empty list isn't dropped, which would select every document. It is sent, and the node refuses it.

The parameter `own` is the owner of the collection, which applies unless the call names others.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, timedelta
from typing import Any, TypeAlias

from ._calls import quoted, to_json
from ._data import Id, Owner, as_owner, owner_json
from ._settings import given
from ._values import json_value

Where: TypeAlias = Mapping[str, Any]
OwnerPair: TypeAlias = Sequence[Id]

# Limits for one request that selects documents by id. The ids go into the URL, and proxies refuse a request line of
# more than 8 KiB.
MAX_IDS = 1000
MAX_IDS_BYTES = 6000


def chosen_owner(owner: OwnerPair | None, own: Owner | None) -> Owner | None:
    """Return the owner that the call names, or else the collection's owner.

    If the collection has no owner, a blank value such as "" raises an error, because ignoring it would apply the call
    to all owners.
    """
    return own if own and not owner else as_owner(owner)


def named_owners(owners: Iterable[OwnerPair] | None, own: Owner | None) -> list[dict[str, str]] | None:
    """Return the list of owners that a read should send, or None if it should send no list.

    Without a list, the read covers the collection's owner, or all owners if the collection has none.
    """
    if owners is None:
        return None
    named = [owner_json(owner) for owner in owners]
    return None if own and not named else named


def read_query(
    own: Owner | None,
    where: Where | None,
    owner: OwnerPair | None,
    owners: Iterable[OwnerPair] | None,
    times: Mapping[str, Any],
) -> dict[str, Any]:
    """Return the query of a list or a count. A query with "owners" must be converted by owners_in_body."""
    named = named_owners(owners, own)
    query = owner_query(chosen_owner(owner, own if named is None else None)) | given({"owners": named})
    if where is not None and (conditions := where_json(where)):
        query["filter"] = to_json(conditions)
    return query | {name: time for name, time in times.items() if time}


def owners_in_body(path: str, query: Mapping[str, Any]) -> tuple[str, dict[str, Any], dict[str, Any]]:
    """Convert a read with "owners" to its POST form, and return the new path, query and body.

    Nodes accept a list of owners only in the body. Older nodes refuse it there, so it is never silently ignored.
    """
    rest = dict(query)
    body = {"owners": rest.pop("owners")}
    if "filter" in rest:
        body["filter"] = json.loads(rest.pop("filter"))
    return "/list" if path == "/docs" else path, rest, body


def write_query(
    own: Owner | None, where: Where | None, owner: OwnerPair | None, times: dict[str, Any]
) -> dict[str, Any] | None:
    """Return the query of a write by filter, or None if there is no condition.

    A read drops an empty filter or time. A write sends it for the node to validate, because it may come from an unset
    variable, and dropping it would change too many documents.
    """
    owner = as_owner(owner)
    if where is None and owner is None and not times:
        return None
    return owner_query(owner or own) | times | ({} if where is None else {"filter": to_json(where_json(where))})


def time_conditions(
    created_since: datetime | None,
    created_before: datetime | None,
    updated_since: datetime | None,
    updated_before: datetime | None,
) -> dict[str, Any]:
    times = {
        "created_since": created_since, "created_before": created_before,
        "updated_since": updated_since, "updated_before": updated_before,
    }  # fmt: skip
    for name, time in times.items():
        if type(time) is date or isinstance(time, timedelta):
            raise TypeError(f"{name} is a datetime, such as datetime.now() - timedelta(days=90), not {time!r}")
    return {name: json_value(time, name, allow_missing=False) for name, time in given(times).items()}


def owner_query(owner: OwnerPair | None) -> dict[str, Any]:
    return {f"owner_{name}": value for name, value in owner_json(owner).items()} if owner else {}


def where_json(where: Where) -> Any:
    return json_value(where, "where", allow_missing=False)


def id_portions(ids: list[str]) -> Iterator[list[str]]:
    """Split ids into groups that each fit into the URL of one request."""
    some: list[str] = []
    size = 0
    for id in dict.fromkeys(ids):
        length = len("&id=" + quoted(id))
        if some and (size + length > MAX_IDS_BYTES or len(some) == MAX_IDS):
            yield some
            some, size = [], 0
        some.append(id)
        size += length
    if some:
        yield some
