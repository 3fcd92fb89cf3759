"""Stores bytes as base64 texts. A text has at most 1 MiB, so a long value is split into several."""

import base64

PART_BYTES = 600_000  # divisible by 3, so that the parts join without padding between them


def to_texts(value: bytes) -> list[str]:
    return [base64.b64encode(value[i : i + PART_BYTES]).decode() for i in range(0, len(value), PART_BYTES)]


def from_texts(texts: list[str]) -> bytes:
    return base64.b64decode("".join(texts))
