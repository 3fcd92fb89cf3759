"""Lists the namespaces of a store without reading its items.

Each item has its namespace in the metadata field "path", and the nodes count the items by its values. They refuse that
for more than 1,000 values, so a larger range of paths is bisected. Ranges are visited in order, and only as many as the
caller consumes.
"""

from collections.abc import Iterator, Mapping
from typing import Any

import snipdb

END = "\x01"  # ends each label. It sorts before all printable characters, so paths sort as namespaces do
LAST = "\U0010ffff"  # sorts after all other characters
SURROGATES = range(0xD800, 0xE000)


def path_of(namespace: tuple[str, ...]) -> str:
    return "".join(label + END for label in namespace)


def has_path(namespace: tuple[str, ...]) -> bool:
    """Tell whether the namespace can be written as a path."""
    return all(char > END for label in namespace for char in label)


class Namespaces:
    """The namespaces of the items that match a filter, in order."""

    def __init__(self, docs: snipdb.Collection, where: Mapping[str, Any]) -> None:
        self._docs = docs
        self._where = where
        self._done = ""  # all paths up to this one

    def skip(self, prefix: tuple[str, ...]) -> None:
        """Leave out the remaining namespaces with this prefix."""
        self._done = max(self._done, path_of(prefix) + LAST)

    def __iter__(self) -> Iterator[tuple[str, ...]]:
        ends = [LAST]  # of the ranges that are left, the next one last
        while ends:
            if ends[-1] <= self._done:
                ends.pop()
                continue
            within = {"$gt": self._done, "$lte": ends[-1]}
            try:
                groups = self._docs.count_by("path", {**self._where, "path": within})
            except snipdb.Error as error:
                if error.code != "limit_exceeded":
                    raise
                ends += self._middle(within)
                continue
            for path in sorted(path for path, _ in groups):
                if path > self._done:
                    yield tuple(path.split(END)[:-1])
            self._done = max(self._done, ends.pop())

    def _middle(self, within: Mapping[str, str]) -> list[str]:
        """Return a text that splits the paths of a range, or none if they were deleted meanwhile.

        Ids begin with the namespace, so the first and the last item have about the lowest and the highest path.
        """
        paths: list[str] = []
        for order in ("id", "-id"):
            where = {**self._where, "path": {**within, **({"$ne": paths[0]} if paths else {})}}
            paths += (doc.metadata["path"] for doc in self._docs.list(where, order=order, limit=1, texts=False))
        if len(set(paths)) < 2:
            return []
        low, high = sorted(paths)
        same = next((i for i, char in enumerate(low) if char != high[i]), len(low))
        if same == len(low):
            return [low]
        char = (ord(low[same]) + ord(high[same])) // 2
        return [max(low, low[:same] + chr(SURROGATES.start - 1 if char in SURROGATES else char) + LAST)]
