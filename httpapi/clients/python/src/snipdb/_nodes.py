"""Chooses nodes by their measured latency. The rule is in the manual's NETWORK.md."""

import math
import random
from collections.abc import Container
from dataclasses import dataclass
from time import monotonic
from typing import Any
from urllib.parse import urlsplit

from ._process import PerProcess, new_lock

# A node is slow if its latency exceeds SLOW_FACTOR times that of the quickest node, plus SLOW_MARGIN seconds.
SLOW_FACTOR = 2
SLOW_MARGIN = 0.03
PROBE_TIMEOUT = 1.5  # enough for a new TLS connection over a round trip of 300 ms
# After a successful probe, the client waits PAUSE_FACTOR times the probe's duration before it probes that node
# again. The pause is at least MIN_PAUSE and at most MAX_PAUSE.
PAUSE_FACTOR = 5
MIN_PAUSE = 1.0
MAX_PAUSE = 30.0
# These are sentinel latencies, higher than any real one, so that such nodes are chosen last.
FAILING = 3600.0  # the node has failed a request, or is not ready
SILENT = math.inf  # the node has not responded to its probe
# How many times a call may abandon a pending attempt and switch to another node. The request itself may be what makes
# the probes fail, for example by occupying the only allowed connection. Without a limit, such a request would be
# abandoned every time and never finish.
MAX_LEAVES = 2

MAX_NODES = 64


@dataclass(slots=True, eq=False)
class Node:
    url: str
    learned: bool = False
    """A node whose address was learned from a response gets only writes, never reads."""
    id: str = ""
    latency: float = 0
    """The duration of the last probe, or of a later request if that was quicker."""
    suspect: bool = False
    """Set after a slow read. Only a probe can tell whether the node or the query was slow."""
    failing_until: float = -math.inf
    """Until this time, the node counts as failing even if it passes a probe."""
    probe_result: float = 0
    probed_at: float = -math.inf
    next_probe: float = -math.inf
    probing_until: float = -math.inf
    """A probe counts as running until this time.

    A flag would stay set forever in a forked child, which doesn't inherit the thread that clears it.
    """

    def __setstate__(self, state: tuple[None, dict[str, Any]]) -> None:
        """Unpickle a node that an older client has pickled. Its measurements are discarded."""
        _, slots = state
        Node.__init__(self, slots["url"], slots["learned"], slots["id"])

    def claim_probe(self, now: float) -> bool:
        """Claim the node's next probe for the caller. Return False if a probe is already running."""
        if now < self.probing_until:
            return False
        self.probing_until = now + PROBE_TIMEOUT + MIN_PAUSE
        return True


def _is_slow(latency: float, quickest: float) -> bool:
    return latency > SLOW_FACTOR * quickest + SLOW_MARGIN


def _pause_after(took: float) -> float:
    return min(max(PAUSE_FACTOR * took, MIN_PAUSE), MAX_PAUSE)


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

    def __reduce__(self) -> tuple[type[Nodes], tuple[list[str]]]:
        """Pickle only the addresses. Measurements would be wrong on another machine, which has another clock."""
        return Nodes, (self.endpoints,)

    def _serving(self, tried: Container[Node] = (), *, write: bool) -> list[Node]:
        return [node for node in self._list if node not in tried and (write or not node.learned)]

    def pick(self, tried: set[Node], *, write: bool) -> tuple[Node, list[Node]]:
        """Return the node for an attempt, and the nodes that the caller must probe.

        A write goes to the leader if the leader is known. Any other request goes to the next quick node.
        """
        with self._lock.get():
            leader = self._leader
            if write and leader and leader not in tried and leader.latency < FAILING:
                return leader, []
            serving = self._serving(write=write)
            if len(serving) == 1:
                return serving[0], []
            untried = self._serving(tried, write=write) or serving
            quickest = min(node.latency for node in untried)
            quick = [node for node in untried if not _is_slow(node.latency, quickest)]
            self._next += 1
            chosen = quick[self._next % len(quick)]
            now = monotonic()
            due = []
            for node in serving:
                # A node is suspect after a slow read. Probe it in parallel with its next read, so that the probe waits
                # for the same log index as the read, and shows whether the node is lagging.
                slow_for_reads = _is_slow(node.latency, quickest) or (node.suspect and node is chosen)
                in_doubt = node.latency >= FAILING or (slow_for_reads and not write)
                wanted = not node.learned or node is leader
                if in_doubt and wanted and now >= node.next_probe:
                    due.append(node)
            return chosen, [node for node in due if node.claim_probe(now)]

    def untried(self, tried: set[Node], *, write: bool, even_silent: bool) -> bool:
        with self._lock.get():
            return any(even_silent or node.latency < SILENT for node in self._serving(tried, write=write))

    def review(self, node: Node, delay: float, *, write: bool) -> tuple[bool, list[Node]]:
        """Return whether a request that has waited for `delay` should switch nodes, and which nodes to probe.

        The request should switch if, within the last `delay` seconds, its node has failed a probe and another node has
        passed one quickly.
        """
        with self._lock.get():
            serving = self._serving(write=write)
            if len(serving) == 1:
                return False, []
            now = monotonic()
            fresh = [other for other in serving if now - other.probed_at < delay]
            failed = node in fresh and node.probe_result >= FAILING
            leave = failed and any(_is_slow(PROBE_TIMEOUT, other.probe_result) for other in fresh)
            wanted = serving if failed else [node]
            return leave, [other for other in wanted if other not in fresh and other.claim_probe(now)]

    def probed(self, node: Node, result: float) -> None:
        """Record the result of a probe, which is its duration, FAILING or SILENT."""
        with self._lock.get():
            now = monotonic()
            node.probing_until = now
            node.suspect = False
            node.probe_result = result
            node.probed_at = now
            node.next_probe = now + (_pause_after(result) if result < FAILING else MIN_PAUSE)
            node.latency = max(result, FAILING) if now < node.failing_until else result

    def served(self, node: Node, begin: float) -> None:
        """Record a request that the node has served.

        The duration includes the node's work on the request, so it may lower the node's estimated latency, but never
        raises it.
        """
        with self._lock.get():
            # If a probe has finished since the request began, keep the probe's result, which is more up to date.
            if begin >= node.probed_at:
                node.latency = min(node.latency, monotonic() - begin)
                node.failing_until = -math.inf

    def waited(self, node: Node, took: float) -> None:
        """Record how long a read has waited for the node, with or without a response."""
        if took > SLOW_MARGIN:
            with self._lock.get():
                node.suspect |= _is_slow(took, min(other.latency for other in self._serving(write=False)))

    def failed(self, node: Node, wasted: float) -> None:
        """Record that the node has failed a request. `wasted` is the seconds until the request timed out, or 0."""
        with self._lock.get():
            now = monotonic()
            if node.latency < FAILING:
                node.latency = FAILING
                node.next_probe = now + MIN_PAUSE
            # If a request timed out although the last probe was fine, avoid the node for a while, whatever further
            # probes say. Probes miss some faults: a proxy may answer them itself.
            if wasted and node.probe_result < FAILING:
                node.failing_until = now + _pause_after(wasted)
            if self._leader is node:
                self._leader = None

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
