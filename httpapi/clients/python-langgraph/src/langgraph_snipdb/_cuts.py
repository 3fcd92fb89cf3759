"""Fits a long value into a document's metadata, and records what is left out, so that no filter is tested on that.

The metadata "cut" has the shape of the value, with MARK in place of each field that "value" lacks.
"""

import json
import re
from collections.abc import Iterator
from typing import Any

MAX_KEPT = 900_000  # bytes of a value, which leaves room in metadata of 1 MiB
MAX_CUT = 20_000  # bytes of an object's marks. With more, the whole object is left out
MAX_DEPTH = 13  # levels of a value. Metadata has at most 16, including the value's and a mark's own
MARK = {"$cut": True}  # no filter can name a field that begins with $

Object = dict[str, Any]


def fitted(value: Object, room: int = MAX_KEPT, levels: int = MAX_DEPTH) -> tuple[Object, Object]:
    """Return the fields that fit, the shortest first, and the marks of the others."""
    kept: Object = {}
    cut: Object = {}
    for size, name in sorted((_size({name: field}), name) for name, field in value.items()):
        field = value[name]
        if size <= room and _is_within(field, levels):
            kept[name] = field
            room -= size
        elif isinstance(field, dict) and field and levels:
            kept[name], cut[name] = fitted(field, room - _size(name), levels - 1)
            room -= _size({name: kept[name]})
        else:
            cut[name] = MARK
    return (kept, cut) if _size(cut) <= MAX_CUT else ({}, MARK)


def compared_fields(where: Object) -> Iterator[str]:
    """Yield the fields of a value that a filter in snipdb's form compares, such as "content.level"."""
    for name, operand in where.items():
        if name.startswith("value."):
            yield name.removeprefix("value.")
        else:
            for part in operand if isinstance(operand, list) else [operand]:
                yield from compared_fields(part)


def is_cut(fields: set[str]) -> Object:
    """Return a filter for the items that may lack a part of these fields in their metadata."""
    marks = {f"cut.{field}" for field in fields}
    for field in fields:
        names = field.split(".")
        marks |= {".".join(["cut", *names[:i], "$cut"]) for i in range(len(names))}
    # Versions up to 0.2.0 have left out whole top-level fields of a long value, without marks.
    unmarked = [
        {"long": {"$exists": True}, "cut": {"$exists": False}, f"value.{name}": {"$exists": False}}
        for name in sorted({field.partition(".")[0] for field in fields})
    ]
    return {"$or": [*({mark: {"$exists": True}} for mark in sorted(marks)), *unmarked]}


def _size(value: object) -> int:
    """Return at least the bytes that the nodes count. They write a newline as \\u000a, not as \\n."""
    text = json.dumps(value, ensure_ascii=False)
    return len(text.encode()) + sum(4 for escaped in re.findall(r"\\(.)", text) if escaped in "bfnrt")


def _is_within(value: object, levels: int) -> bool:
    if not isinstance(value, dict | list):
        return True
    items = value.values() if isinstance(value, dict) else value
    return levels > 0 and all(_is_within(item, levels - 1) for item in items)
