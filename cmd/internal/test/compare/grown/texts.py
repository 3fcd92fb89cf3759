"""Pieces of text of about 100 characters, three of which make a snippet."""

import itertools
import json
import random
import re
import string
from collections.abc import Iterable, Iterator
from pathlib import Path

VOCABULARY = 50_000  # words
GENERATED = 700_000  # words, which make about 45,000 pieces


def zipf(ranks: int) -> list[float]:
    """Return cumulative weights that follow Zipf's law."""
    return list(itertools.accumulate(1 / rank for rank in range(1, ranks + 1)))


def generated_pieces() -> list[str]:
    rng = random.Random(1)
    words = ["".join(rng.choices(string.ascii_lowercase, k=rng.randint(2, 9))) for _ in range(VOCABULARY)]
    return _cut([" ".join(rng.choices(words, cum_weights=zipf(VOCABULARY), k=GENERATED))])


def pieces_from(folder: Path) -> list[str]:
    return _cut(_read(folder))


def _read(folder: Path) -> Iterator[str]:
    for path in sorted(folder.rglob("*.txt")):
        yield path.read_text(encoding="utf-8", errors="replace")
    for path in sorted(folder.rglob("*.ndjson")):
        with path.open(encoding="utf-8") as lines:
            yield from (json.loads(line).get("text", "") for line in lines if line.strip())


def _cut(texts: Iterable[str]) -> list[str]:
    return [piece for text in texts for piece in re.findall(r"\S.{93}\S{0,20}", " ".join(text.split()))]
