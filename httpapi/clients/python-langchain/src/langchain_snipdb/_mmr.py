"""Maximal marginal relevance, as LangChain's own stores compute it. LangChain's function takes only cosines."""

import math
from collections.abc import Sequence
from operator import mul

import snipdb
lazy import numpy as np  # it takes long to load, and only `choose` needs it


def cosine(a: Sequence[float] | None, b: Sequence[float] | None) -> float:
    """Return 0 if a vector is missing."""
    if a is None or b is None:
        return 0
    return float(sum(map(mul, a, b, strict=False)) / (math.hypot(*a) * math.hypot(*b) or 1))


def choose(hits: Sequence[snipdb.Hit], similarities: Sequence[float], k: int, lambda_mult: float) -> list[snipdb.Hit]:
    """Return k hits that are similar to the query, and not to each other. The first is the most similar one."""
    length = max((len(hit.vector or ()) for hit in hits), default=0)
    vectors = np.array([hit.vector or [0.0] * length for hit in hits], ndmin=2)  # a hit by words may have no vector
    vectors /= np.maximum(np.linalg.norm(vectors, axis=1, keepdims=True), np.finfo(float).tiny)
    gains = relevance = np.array(similarities, dtype=float)
    overlaps = np.full(len(hits), -np.inf)  # of each hit with the nearest chosen one
    chosen: list[int] = []
    while len(chosen) < min(k, len(hits)):
        chosen.append(int(gains.argmax()))
        overlaps = np.maximum(overlaps, vectors @ vectors[chosen[-1]])
        gains = lambda_mult * relevance - (1 - lambda_mult) * overlaps
        gains[chosen] = -np.inf
    return [hits[i] for i in chosen]
