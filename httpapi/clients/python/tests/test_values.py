import dataclasses
import enum
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePosixPath
from typing import Any
from uuid import UUID

import numpy as np
import pandas as pd  # type: ignore[import-untyped]
import pydantic
import pytest

from snipdb import json_value
from snipdb._values import identifier

NAIVE = datetime(2025, 3, 4, 5, 6)  # noqa: DTZ001
LOCAL = NAIVE.astimezone().isoformat()
ZONE = LOCAL[19:]


class Crane(pydantic.BaseModel):
    id: UUID
    tested: date


@dataclasses.dataclass
class Barge:
    tons: Decimal


class Color(enum.Enum):
    RED = "red"


@pytest.mark.parametrize(
    ("value", "stored"),
    [
        (NAIVE, LOCAL),
        (NAIVE.replace(tzinfo=UTC), "2025-03-04T05:06:00+00:00"),
        (time(5, 6), "05:06:00"),
        (pd.Timestamp(NAIVE), LOCAL),
        (np.datetime64("2025-03-04T05:06:00.000000001"), "2025-03-04T05:06:00.000000001" + ZONE),
        (np.array(["2025-03-04T05:06"], "datetime64[ns]"), ["2025-03-04T05:06:00.000000000" + ZONE]),
        (np.datetime64("2025-03-04"), "2025-03-04"),
        ([float("nan"), np.float32("nan"), pd.NA, pd.NaT, np.datetime64("NaT", "ns"), Decimal("NaN")], [None] * 6),
        (np.array(["one"]), ["one"]),
        (np.array([[1], [2]]), [[1], [2]]),
        ((np.int64(2**62), np.True_, np.str_("a"), np.float64(0.5)), [2**62, True, "a", 0.5]),
        (pd.Series({"a": 1, "b": None}), {"a": 1.0, "b": None}),
        (pd.Series([1, 2]), [1, 2]),
        ([Decimal("19.99"), Decimal(10**30)], [19.99, 10**30]),
        (Crane(id=UUID(int=0), tested=NAIVE.date()), {"id": str(UUID(int=0)), "tested": "2025-03-04"}),
        (Barge(Decimal(3)), {"tons": 3}),
        ({np.int64(1): Color.RED, "set": {2, 10}, "at": PurePosixPath("a")}, {"1": "red", "set": [2, 10], "at": "a"}),
    ],
)
def test_stored(value: Any, stored: Any) -> None:
    assert repr(json_value(value)) == repr(stored)  # with the same types


@pytest.mark.parametrize(
    "value",
    [
        float("inf"),
        Decimal("0.12345678901234567890123"),
        b"bytes",
        1j,
        timedelta(1),
        np.timedelta64(1, "ns"),
        np.array([(1, 2)], [("a", int), ("b", int)]),
        pd.DataFrame({"a": [1]}),
        pydantic.SecretStr("secret"),
        {1: "a", "1": "b"},
        {(1, 2): "a"},
        iter([1]),
    ],
)
def test_refused_with_the_name_of_the_field(value: Any) -> None:
    with pytest.raises((TypeError, ValueError), match=r"^metadata\.rows\[0\]: "):
        json_value({"rows": [value]}, "metadata")


def test_value_that_contains_itself() -> None:
    value: list[Any] = []
    value.append(value)
    with pytest.raises(ValueError, match="contains itself"):
        json_value(value)


@pytest.mark.parametrize("id", [None, "", True, 1.5, 1e20, float("nan"), pd.NA, NAIVE, ["a"], np.array(["a"])])
def test_no_id(id: Any) -> None:
    with pytest.raises(ValueError, match="id must be"):
        identifier(id)
