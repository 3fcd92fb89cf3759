"""Converts the conditions of a call (filter, owners and times) to request parameters.

A condition is absent only if the caller has omitted it. None often comes from a lookup that has failed, and ignoring it
would select other owners' documents, so it is refused. An empty list is sent, and the node refuses it. Only a read
takes None for its filter, inside its filter, and for its times.

The parameter `own` is the owner of the collection. A read may name others, unless `own` is a ForcedOwner. A write may
not, because its arguments may be the fields of a record.
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import date, datetime, timedelta
from types import EllipsisType
from typing import Any

from ._calls import quoted, to_json
from ._data import ForcedOwner, Id, Owner, as_ids, as_owner, owner_json
from ._errors import Error
from ._settings import given
from ._values import identifier, json_value

# These are no `type` statements, because pydantic must see through them to make a tool's schema from a signature.
Where = Mapping[str, Any]
OwnerPair = Sequence[Id]
Omitted = EllipsisType  # the default of a parameter that refuses None


# Limits for one request that selects documents by id. The ids go into the URL, and proxies refuse a request line of
# more than 8 KiB.
MAX_IDS = 1000
MAX_IDS_BYTES = 6000

TIME_WITH_OFFSET = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)")  # RFC 3339


def stated[T](name: str, value: T | Omitted) -> T | None:
    """Return an argument, or None if the caller has omitted it. Raise TypeError if the caller has passed None."""
    if value is None:
        raise TypeError(f"{name} can't be None. Give it a value, or leave it out if the call needs no such condition")
    return None if isinstance(value, EllipsisType) else value


def allowed_owner(owner: OwnerPair | Omitted, own: Owner | None) -> Owner | None:
    """Return the owner that a call names, if any. Raise ValueError if the collection forces another one."""
    named = as_owner(stated("owner", owner))
    if isinstance(own, ForcedOwner) and named not in (None, own):
        raise ValueError(f"the collection has force_owner=True for {own!r}, so a call can't name {named!r}")
    return named


def chosen_owner(owner: OwnerPair | Omitted, own: Owner | None) -> Owner | None:
    """Return the owner that the call names, or else the collection's owner."""
    return allowed_owner(owner, own) or own


def written_owner(owner: OwnerPair | Omitted, own: Owner | None, id: str = "") -> Owner | None:
    """Return the owner of what a call writes. Refuse another than the collection's, as nodes do for its token."""
    named = chosen_owner(owner, own)
    if own not in (None, named):
        raise Error(
            f"the call or the record names {named!r}, but the collection has {own!r}. To write for the former, use "
            "for_owner, or the collection without an owner. Otherwise remove its owner; put_many also ignores it if "
            "you open the collection with force_owner=True",
            code="forbidden", outcome="not_applied", status=403, field="owner", id=id,
        )  # fmt: skip
    return named


def is_forced(force_owner: object) -> bool:
    """Return whether the caller has asked for force_owner, which can't be turned off."""
    if force_owner is not None and not force_owner:
        raise ValueError(
            f"force_owner can't be {force_owner!r}. To keep the owners that records and files name, use a collection "
            "without an owner, or owner_field. Otherwise leave force_owner out"
        )
    return bool(force_owner)


def named_ids(ids: Id | Iterable[Id] | Omitted) -> list[str] | None:
    """Return the ids that a call names, or None if it has omitted them."""
    named = stated("ids", ids)
    return None if named is None else as_ids(named)


def named_owners(owners: Iterable[OwnerPair] | Omitted, own: Owner | None) -> list[dict[str, str]] | None:
    """Return the list of owners that a read should send, or None if it should send no list.

    Without a list, the read covers the collection's owner, or all owners if the collection has none.
    """
    pairs = stated("owners", owners)
    if pairs is None:
        return None
    named = [owner_json(owner) for owner in pairs]
    for owner in named:
        allowed_owner((owner["type"], owner["id"]), own)
    return None if own and not named else named


def example_json(like: Id | Mapping[str, Any], own: Owner | None) -> dict[str, Any]:
    """Return the example of a search as the API takes it. Unless it names an owner, it is the collection's own."""
    fields: dict[str, Any] = dict(like) if isinstance(like, Mapping) else {"id": like}
    owner = chosen_owner(fields.pop("owner", ...), own)
    return fields | {"id": identifier(fields.get("id"), "like")} | ({"owner": owner_json(owner)} if owner else {})


def read_query(
    own: Owner | None,
    where: Where | None,
    owner: OwnerPair | Omitted,
    owners: Iterable[OwnerPair] | Omitted,
    times: Mapping[str, Any],
) -> dict[str, Any]:
    """Return the query of a list or a count. A query with "owners" must be converted by owners_in_body."""
    named = named_owners(owners, own)
    one = chosen_owner(owner, own) if named is None else allowed_owner(owner, own)
    query = owner_query(one) | given({"owners": named})
    if where is not None and (conditions := where_json(where)):
        query["filter"] = to_json(conditions)
    return query | {**times}


def owners_in_body(path: str, query: Mapping[str, Any]) -> tuple[str, dict[str, Any], dict[str, Any]]:
    """Convert a read with "owners" to its POST form, and return the new path, query and body.

    Nodes accept a list of owners only in the body.
    """
    rest = dict(query)
    body = {"owners": rest.pop("owners")}
    if "filter" in rest:
        body["filter"] = json.loads(rest.pop("filter"))
    return "/list" if path == "/docs" else path, rest, body


def write_query(
    own: Owner | None, where: Where | Omitted, owner: OwnerPair | Omitted, **times: datetime | Omitted
) -> dict[str, Any] | None:
    """Return the query of a write by filter, or None if there is no condition.

    A read drops the empty filter {}. A write keeps it, to be refused: it may come from an unset variable.
    """
    one = written_owner(owner, own)
    query = time_conditions(**{name: stated(name, time) for name, time in times.items()})
    if (conditions := stated("where", where)) is not None:
        if conditions := where_json(conditions):
            _refuse_empty("where", conditions, equal=True)
        query["filter"] = to_json(conditions)
    return owner_query(one) | query if query or owner is not ... else None


def _refuse_empty(name: str, value: object, *, equal: bool) -> None:
    """Refuse None and empty filters inside a write's filter. Allow "" and [] only as what a field must equal."""
    if value is None:
        raise TypeError(
            f"{name!r} is None in the filter. Give it a value, or select documents without a field by "
            '{"$exists": False}'
        )
    if value == {} or (value in ("", []) and (not equal or name in ("$and", "$or"))):
        raise ValueError(f"{name!r} has an empty value, which could select too much. Give it a value, or leave it out")
    if isinstance(value, list):
        for item in value:
            _refuse_empty(name, item, equal=equal)
    elif isinstance(value, dict):
        for key, item in value.items():
            keeps_equal = not key.startswith("$") or key in ("$and", "$or", "$eq", "$in")
            _refuse_empty(key, item, equal=equal and keeps_equal)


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
        if type(time) is date or isinstance(time, timedelta) or not (time or time is None):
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
    conditions = json_value(where, "where", allow_missing=False)
    if not isinstance(conditions, dict):
        raise TypeError(f'where is a filter, such as {{"lang": "de"}}, not {where!r:.100}')
    return conditions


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
