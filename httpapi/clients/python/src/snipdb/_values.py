"""Converts the values of Python programs to those of JSON. What has no faithful form there is refused.

NumPy, pandas and pydantic are recognized by their methods, so that the client needn't import them.
"""

import dataclasses
import json
import math
from collections.abc import Mapping, Sequence, ValuesView
from collections.abc import Set as AbstractSet
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any
from uuid import UUID

MAX_DEPTH = 100  # levels; only a value that contains itself has more
MAX_EXACT_FLOAT = 2**53  # above it, a float may be the rounded form of another whole number
ISO_SECONDS = len("2026-01-02T03:04:05")


def json_value(value: object, field: str = "value", *, allow_missing: bool = True) -> Any:
    """Return a value as snipdb stores it: made of dict, list, str, int, float, bool and None.

    The missing values of tables (NaN, NaT, NA) become None, or are refused without `allow_missing`. Raises TypeError
    or ValueError with the path of the value, which begins with `field`.
    """

    def convert(value: Any, path: str, depth: int) -> Any:
        if value is None or type(value) in (str, int, bool):
            return value
        if depth > MAX_DEPTH:
            raise ValueError(f"{field} contains itself, or has more than {MAX_DEPTH} levels")
        try:
            simple = _simplified(value)
        except (TypeError, ValueError) as error:
            raise (TypeError if isinstance(error, TypeError) else ValueError)(f"{path}: {error}") from None
        if isinstance(simple, dict):
            return {name: convert(item, f"{path}.{name}", depth + 1) for name, item in simple.items()}
        if isinstance(simple, list):
            return [convert(item, f"{path}[{i}]", depth + 1) for i, item in enumerate(simple)]
        if simple is None and not allow_missing:
            raise ValueError(f"{path} is {value!r}, a missing value. To match a missing field, use $exists")
        return simple

    return convert(value, field, 0)


def identifier(value: object, field: str = "id") -> str:
    """Return an id as text. Programs also use UUIDs and whole numbers, which pandas may have turned into floats."""
    simple = json_value(value, field) if not isinstance(value, date | Mapping) else None
    if isinstance(simple, float) and simple.is_integer() and abs(simple) < MAX_EXACT_FLOAT:
        simple = int(simple)
    if isinstance(simple, bool) or not isinstance(simple, str | int) or simple == "":
        raise ValueError(
            f"{field} must be a text with at least one character, a whole number or a UUID, not {value!r:.100}"
        )
    return str(simple)


def as_mapping(value: Any) -> Mapping[Any, Any] | None:
    """Return the fields of a mapping, a dataclass, a pydantic model or a row of a table; None for other values."""
    if isinstance(value, Mapping):
        return value
    if isinstance(value, type):
        return None
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if hasattr(value, "model_dump") and isinstance(fields := value.model_dump(), Mapping):
        return fields
    if hasattr(value, "iloc") and value.ndim == 1 and any(isinstance(label, str) for label in value.index):
        return _named(value.items())
    return None


def _simplified(value: Any) -> Any:  # noqa: C901, PLR0911, PLR0912  # one branch for each type
    """Convert the outermost level of a value."""
    if isinstance(value, Enum):
        return _simplified(value.value)
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, str):
        return str.__str__(value)
    if isinstance(value, int):
        return int(value)
    if isinstance(value, float):
        if math.isinf(value):
            raise ValueError(f"JSON has no {value}")
        return None if math.isnan(value) else float(value)
    if isinstance(value, Decimal):
        return _decimal(value)
    if type(value).__name__ in ("NAType", "NaTType"):  # of pandas
        return None
    if isinstance(value, datetime):
        return _with_zone(value.isoformat()) if value.utcoffset() is None else value.isoformat()
    if isinstance(value, date | time) or hasattr(value, "isoformat"):
        return value.isoformat()
    if isinstance(value, UUID | PurePath):
        return str(value)
    if (fields := as_mapping(value)) is not None:
        return _named(fields.items())
    if hasattr(value, "model_dump"):  # a RootModel
        return _simplified(value.model_dump())
    if isinstance(value, AbstractSet):
        return sorted(value)
    if not isinstance(value, bytes | bytearray | memoryview):
        if isinstance(value, Sequence | ValuesView):
            return list(value)
        if hasattr(value, "tolist"):
            return _array(value)
    raise _no_json(value)


def _array(value: Any) -> Any:
    """Convert an array, or one of the scalars of NumPy and PyTorch."""
    kind = getattr(getattr(value, "dtype", None), "kind", "")
    if kind in ("m", "V"):  # tolist would drop the unit of a duration, and the names of a record's fields
        raise _no_json(value)
    if kind == "M" and value.ndim:
        return list(value)
    items = value.tolist()
    if kind == "M" and isinstance(items, int):  # a time with nanoseconds, which datetime can't hold
        return _with_zone(str(value))
    if type(items) is type(value):  # a long double
        raise _no_json(value)
    return _simplified(items)


def _decimal(value: Decimal) -> int | float | None:
    if value.is_nan():
        return None
    if value.is_finite() and value == value.to_integral_value():
        return int(value)
    if value.is_finite() and Decimal(repr(float(value))) == value:
        return float(value)
    raise ValueError(f"{value} can't be read back unchanged as a float. Convert it with str() or float()")


def _with_zone(text: str) -> str:
    """Add the zone to a time in ISO 8601. A time without a zone is local, as everywhere in Python."""
    return text + datetime.fromisoformat(text[:ISO_SECONDS]).astimezone().isoformat()[ISO_SECONDS:]


def _named(items: Any) -> dict[str, Any]:
    """Return pairs as a dict with texts as keys. Numbers become texts, as in the module json."""
    fields: dict[str, Any] = {}
    for key, value in items:
        name = key if type(key) is str else _simplified(key)
        if isinstance(name, list | dict):
            raise TypeError(f"the name of a field is a text, not {key!r:.100}")
        name = name if isinstance(name, str) else json.dumps(name)
        if name in fields:
            raise ValueError(f"two fields have the name {name!r}")
        fields[name] = value
    return fields


def _no_json(value: object) -> TypeError:
    return TypeError(f"JSON has no {type(value).__name__}: {value!r:.100}. Convert it to a text, a number or a list")
