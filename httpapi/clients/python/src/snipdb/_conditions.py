"""Converts the conditions of a call (filter, owners and times) to request parameters.

An empty list isn't dropped, which would select every document. It is sent, and the node refuses it.

The parameter `own` is the owner of the collection, which applies unless the call names others. If it is a
ForcedOwner, naming others is an error.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import date, datetime, timedelta
from typing import Any, TypeAlias

from ._calls import quoted, to_json
from ._data import ForcedOwner, Id, Owner, as_owner, owner_json
from ._settings import given
from ._values import json_value

Where: TypeAlias = Mapping[str, Any]
OwnerPair: TypeAlias = Sequence[Id]

# Limits for one request that selects documents by id. The ids go into the URL, and proxies refuse a request line of
# more than 8 KiB.
MAX_IDS = 1000
MAX_IDS_BYTES = 6000

TIME_WITH_OFFSET = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)")  # RFC 3339


def allowed_owner(owner: OwnerPair | None, own: Owner | None) -> Owner | None:
    """Return the owner that a call names, if any. Raise ValueError if the collection forces another one."""
    named = as_owner(owner)
    if isinstance(own, ForcedOwner) and named not in (None, own):
        raise ValueError(f"the collection has force_owner=True for {own!r}, so a call can't name {named!r}")
    return named


def chosen_owner(owner: OwnerPair | None, own: Owner | None) -> Owner | None:
    """Return the owner that the call names, or else the collection's owner.

    If the collection has no owner, a blank value such as "" raises an error, because ignoring it would apply the call
    to all owners.
    """
    return own if own and not owner else allowed_owner(owner, own)


def named_owners(owners: Iterable[OwnerPair] | None, own: Owner | None) -> list[dict[str, str]] | None:
    """Return the list of owners that a read should send, or None if it should send no list.

    Without a list, the read covers the collection's owner, or all owners if the collection has none.
    """
    if owners is None:
        return None
    named = [owner_json(owner) for owner in owners]
    for owner in named:
        allowed_owner((owner["type"], owner["id"]), own)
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
    one = chosen_owner(owner, own) if named is None else allowed_owner(owner, own)
    query = owner_query(one) | given({"owners": named})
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
    owner = allowed_owner(owner, own)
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


def now_json(now: datetime | str | None) -> str | None:
    """Return the user's time in RFC 3339, with its offset.

    Unlike other times, one without a zone isn't taken as local, because a server's zone isn't its user's.
    """
    text = now.isoformat() if isinstance(now, datetime) else now
    if text is None or (isinstance(text, str) and TIME_WITH_OFFSET.fullmatch(text)):
        return text
    raise ValueError(
        'now is the user\'s time with its offset, such as datetime.now(ZoneInfo("Asia/Tokyo")) or '
        f'"2026-05-08T18:00:00+09:00", not {now!r:.100}'
    )


def localize_times(results: Iterable[object], now: str | None) -> None:
    """Convert the times of hits or facts to the offset of `now`, which is a result of now_json."""
    if now is None or now.endswith("Z"):
        return
    zone = datetime.strptime(now[-len("+00:00") :], "%z").tzinfo
    for result in results:
        for name in ("created_at", "updated_at", "saved_at", "expires_at"):
            if time := getattr(result, name, None):
                with suppress(OverflowError):  # the end of the year 9999 stays in UTC
                    setattr(result, name, time.astimezone(zone))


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
