"""Shows results completely, as JSON and as text.

The dataclass fields of a released class never change, so later additions such as Hit.page are plain attributes. Those
are missing from dataclasses.asdict and from the repr that a dataclass generates.
"""

from collections.abc import Iterable, Mapping
from dataclasses import fields
from typing import Any

from ._values import json_value


class Result:
    """The base class of the dataclasses that calls return."""

    __slots__ = ()

    def _extra_attributes(self) -> Iterable[str]:
        """Return the names of the attributes that aren't dataclass fields."""
        return ()

    def to_dict(self) -> dict[str, Any]:
        """Return all attributes, ready for json.dumps. A time is a text in RFC 3339, and an owner has type and id."""
        own: Any = self
        return attributes_as_json(self, [*(field.name for field in fields(own)), *self._extra_attributes()])

    def __repr__(self) -> str:
        own: Any = self
        hidden = {field.name for field in fields(own) if not field.repr}
        names = dict.fromkeys([*(field.name for field in fields(own)), *self._extra_attributes()])
        shown = (f"{name}={getattr(self, name)!r}" for name in names if name not in hidden)
        return f"{type(self).__qualname__}({', '.join(shown)})"


def attributes_as_json(result: object, names: Iterable[str]) -> dict[str, Any]:
    return {name: as_json(getattr(result, name), name) for name in names}


def as_json(value: Any, name: str) -> Any:
    """Like json_value, but nested results keep all their attributes, and named tuples their names."""
    if isinstance(value, Result):
        return value.to_dict()
    if isinstance(value, tuple) and hasattr(value, "_fields"):
        return attributes_as_json(value, value.to_dict() if hasattr(value, "to_dict") else value._fields)
    if isinstance(value, list | tuple):
        return [as_json(item, name) for item in value]
    if isinstance(value, Mapping) and any(isinstance(item, Result) for item in value.values()):
        return {key: as_json(item, name) for key, item in value.items()}
    return json_value(value, name)
