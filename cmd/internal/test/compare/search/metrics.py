"""Metrics of the first ten hits, with binary relevance."""

import math
from collections.abc import Collection, Hashable, Sequence

LIMIT = 10


def recall(hits: Sequence[Hashable], relevant: Collection[Hashable]) -> float:
    return len(set(hits[:LIMIT]).intersection(relevant)) / len(relevant)


def ndcg(hits: Sequence[Hashable], relevant: Collection[Hashable]) -> float:
    """Return the normalized discounted cumulative gain."""
    discounts = [1 / math.log2(rank + 1) for rank in range(1, LIMIT + 1)]
    gain = sum(discount for discount, hit in zip(discounts, hits, strict=False) if hit in relevant)
    return gain / sum(discounts[: len(relevant)])
