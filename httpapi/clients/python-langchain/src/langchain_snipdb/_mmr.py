"""Maximal marginal relevance, as LangChain's own stores compute it. LangChain's function would need NumPy."""

from __future__ import annotations

import math
from collections.abc import Sequence
from operator import mul

import snipdb


def cosine(a: Sequence[float] | None, b: Sequence[float] | None) -> float:
    """Return 0 if a vector is missing."""
    if a is None or b is None:
        return 0
    return float(sum(map(mul, a, b)) / (math.hypot(*a) * math.hypot(*b) or 1))


def choose(hits: Sequence[snipdb.Hit], similarities: Sequence[float], k: int, lambda_mult: float) -> list[snipdb.Hit]:
    """Return k hits that are similar to the query, and not to each other. The first is the most similar one."""
    overlaps = dict.fromkeys(range(len(hits)), -math.inf)  # of the hits that are left, with the nearest chosen one
    chosen: list[snipdb.Hit] = []

    def gain(i: int) -> float:
        return lambda_mult * similarities[i] - (1 - lambda_mult) * overlaps[i] if chosen else similarities[i]

    while overlaps and len(chosen) < k:
        best = max(overlaps, key=gain)
        del overlaps[best]
        chosen.append(hits[best])
        for i, overlap in overlaps.items():
            overlaps[i] = max(overlap, cosine(hits[i].vector, hits[best].vector))
    return chosen
