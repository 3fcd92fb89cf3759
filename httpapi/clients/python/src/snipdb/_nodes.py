from __future__ import annotations

import random
from time import monotonic
from urllib.parse import urlsplit

from ._process import PerProcess, new_lock

# After a failure, a node is avoided for a time that doubles with each consecutive failure. Then a single call
# tries it before others use it again.
FIRST_PAUSE = 0.2
MAX_PAUSE = 5.0

MAX_NODES = 64


class Node:
    __slots__ = ("down_until", "fails", "id", "learned", "probing", "url")

    def __init__(self, url: str, *, learned: bool = False) -> None:
        self.url = url
        self.id = ""
        # A node whose address was learned from a response gets only writes, never reads.
        self.learned = learned
        self.fails = 0
        self.down_until = 0.0
        self.probing = False

    def pause(self) -> float:
        return min(FIRST_PAUSE * 2 ** min(self.fails - 1, 10), MAX_PAUSE)


class Nodes:
    """The known nodes, and which of them leads. No method waits."""

    def __init__(self, endpoints: list[str]) -> None:
        self._lock = PerProcess(new_lock)
        self._list = [Node(url) for url in dict.fromkeys(map(_base_url, endpoints))]
        if not self._list:
            raise ValueError("give the address of at least one node, such as http://10.0.0.1:8001")
        self.endpoints = [node.url for node in self._list]
        # Only addresses with these schemes are learned, so that an https client never sends its token unencrypted.
        self.schemes = {urlsplit(node.url).scheme for node in self._list}
        self._leader: Node | None = None
        self._next = random.randrange(len(self._list))  # not every client begins with the same node

    def pick(self, tried: set[Node], *, write: bool) -> Node:
        """Return the leader for a write, if it is known, or the next node that is up and not yet tried."""
        with self._lock.get():
            now = monotonic()
            leader = self._leader
            if write and leader and leader not in tried and leader.down_until <= now:
                return leader
            self._next = (self._next + 1) % len(self._list)
            nodes = [
                node
                for node in self._list[self._next :] + self._list[: self._next]
                if node not in tried and (write or not node.learned)
            ]
            for node in nodes:
                if node.down_until <= now:
                    if node.fails:
                        node.down_until = now + node.pause()
                        node.probing = True
                    return node
            return min(nodes or self._list, key=lambda node: node.down_until)

    def untried(self, tried: set[Node], *, write: bool) -> bool:
        with self._lock.get():
            now = monotonic()
            return any(
                node not in tried and (write or not node.learned) and node.down_until <= now for node in self._list
            )

    def down(self, node: Node) -> None:
        with self._lock.get():
            now = monotonic()
            if node.probing or node.down_until <= now:  # calls that fail together are one failure
                node.fails += 1
            node.probing = False
            node.down_until = now + node.pause() * random.uniform(0.5, 1)
            if self._leader is node:
                self._leader = None

    def up(self, node: Node, id: str) -> None:
        if node.fails or node.id != id:
            with self._lock.get():
                node.fails, node.down_until, node.probing = 0, 0.0, False
                node.id = id or node.id

    def leads(self, node: Node) -> None:
        self._leader = node

    def follows(self, node: Node) -> None:
        with self._lock.get():
            if self._leader is node:
                self._leader = None

    def leader_is(self, id: str, url: str) -> Node | None:
        """Record the leader that a response names, by its id or else by its address."""
        with self._lock.get():
            found = next((node for node in self._list if id and node.id == id), None)
            if not found and url:
                url = url.rstrip("/")
                found = next((node for node in self._list if node.url == url), None)
                if not found and len(self._list) < MAX_NODES and urlsplit(url).scheme in self.schemes:
                    found = Node(url, learned=True)
                    self._list.append(found)
            if found:
                self._leader = found
            return found


def _base_url(endpoint: str) -> str:
    text = endpoint.strip()
    if text and "://" not in text:
        text = "http://" + text
    url = urlsplit(text)
    if url.scheme not in ("http", "https") or not url.hostname or url.query or url.fragment or "@" in url.netloc:
        raise ValueError(f"endpoint {endpoint!r} is not an address like http://10.0.0.1:8001")
    return text.rstrip("/")
