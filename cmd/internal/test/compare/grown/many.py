"""The steps with many small collections. Each begins with empty nodes."""

import json
import signal
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from model import mock_model
from node import Node
from process import StepError, wait_until
from run import Run
from table import Row

MAX_COLLECTIONS = 10_000
SNIPPETS = 10  # in each collection
SNIPPET_BYTES = 1000
NODE_MEMORY = 512 << 20
WRITERS = 8
FEW_COLLECTIONS = 10
PUTS = 300  # for the mean CPU time of one
IDLE_SECONDS = 20
EMBED_SECONDS = 300  # after so long, a snippet without a vector counts as missed
QUIET_CPU = 0.08  # of a core; the periodic checks of an idle node visit every collection


def _count(run: Run) -> int:
    return min(run.data.snippets // SNIPPETS, MAX_COLLECTIONS)


def _fill(run: Run, nodes: Sequence[Node], numbers: range, *, as_owners: bool = False) -> None:
    """Write a document for each number, into a new collection or for a new owner. Refused writes are retried."""

    def write(n: int) -> None:
        document: dict[str, object] = {"content": [run.data.prose(SNIPPET_BYTES) for _ in range(SNIPPETS)]}
        if as_owners:
            document["owner"] = {"type": "user", "id": f"u{n}"}
        collection = "all" if as_owners else f"base-{n}"
        nodes[n % len(nodes)].call("PUT", f"/v1/collections/{collection}/docs/manual-{n}", json.dumps(document))

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, numbers))


def _collections(node: Node) -> Iterator[Any]:
    cursor: str | None = ""
    while cursor is not None:
        page = node.call(
            "GET", "/v1/collections?limit=1000&consistency=linearizable" + (cursor and f"&cursor={cursor}")
        )
        yield from page["items"]
        cursor = page.get("next_cursor") or None


def _wait_for_vectors(node: Node, documents: int) -> None:
    deadline = time.monotonic() + EMBED_SECONDS
    while missing := documents * SNIPPETS - sum(c["embedded"] for c in _collections(node) if c["name"] != "notes"):
        if time.monotonic() > deadline:
            raise StepError(f"{missing} snippets have no vector")
        time.sleep(2)


def _start_three(run: Run, row: Row, *flags: str) -> list[Node]:
    """Start a cluster whose first node leads."""
    nodes: list[Node] = []
    for name in ("n1", "n2", "n3"):
        if not run.confine(name, NODE_MEMORY):
            row.notes.append(f"{name} is in no cgroup, which takes root")
        join = [f"--join={nodes[0].url}"] if nodes else []
        nodes.append(run.start(name, f"--memory-limit={NODE_MEMORY >> 20}MiB", *join, *flags).ready())
    return nodes


def many(run: Run) -> None:
    """Three small nodes take the collections without vectors."""
    count = _count(run)
    with Row(run, f"three nodes take {count:,} collections") as row:
        nodes = _start_three(run, row)
        _fill(run, nodes, range(count))
        for node in nodes:
            stored = sum(c["snippets"] for c in _collections(node.settle(quiet_cpu=QUIET_CPU)))
            if stored != count * SNIPPETS:
                raise StepError(f"a node has {stored} of {count * SNIPPETS} snippets")


def many_failover(run: Run) -> None:
    """The leader is killed while it embeds a tenth as many collections."""
    count = _count(run) // 10
    with mock_model(run.folder) as model, Row(run, f"{count:,} collections lose their leader") as row:
        nodes = _start_three(run, row, model)
        _fill(run, nodes, range(count // 2))
        status = nodes[0].call("GET", "/v1/cluster/status")
        leader = nodes.pop(int(status["leader"].removeprefix("n")) - 1)
        with ThreadPoolExecutor(1) as pool:
            filling = pool.submit(_fill, run, nodes, range(count // 2, count))
            wait_until("texts wait for vectors", lambda: leader.metric("embedder_pending_snippets") or filling.done())
            run.stop(leader, signal.SIGKILL)
            lacking = sum(c["snippets"] - c["embedded"] for c in _collections(nodes[0]))
            filling.result()
        _wait_for_vectors(nodes[0], count)
        row.notes.append(f"{lacking:,} snippets lacked a vector after the kill, and none does now")


def many_costs(run: Run) -> None:
    """One node with a model shows what the other collections add to a put, to idling and to a start."""
    _measure_costs(run, as_owners=False)


def many_owners(run: Run) -> None:
    """The same texts belong to as many owners in one collection."""
    _measure_costs(run, as_owners=True)


def _measure_costs(run: Run, *, as_owners: bool) -> None:
    others = _count(run) - 1  # the puts need a collection too
    with mock_model(run.folder) as model:
        node = run.start("n1", model).ready()
        for numbers in (range(FEW_COLLECTIONS), range(FEW_COLLECTIONS, others)):
            with Row(run, f"fill and embed {numbers.stop:,} {'owners' if as_owners else 'collections'}"):
                _fill(run, [node], numbers, as_owners=as_owners)
                _wait_for_vectors(node, numbers.stop)
                node.settle(quiet_cpu=QUIET_CPU)
            _measure_puts(run, node, numbers.stop)
            with Row(run, f"  idle for {IDLE_SECONDS} s"):
                time.sleep(IDLE_SECONDS)
        node.call("POST", "/v1/cluster/snapshot")
        run.stop(node)
        with Row(run, "  a start, until all vectors are loaded"):
            node = run.start("n1", model).ready()
            wait_until("the vectors are loaded", lambda: "loading" not in node.call("GET", "/readyz"), 0.1)


def _measure_puts(run: Run, node: Node, others: int) -> None:
    with Row(run, f"  {PUTS} puts that wait for their vectors") as row:
        before = node.process.usage().cpu_seconds
        for n in range(PUTS):
            note = json.dumps({"content": run.data.prose(300)})
            node.call("PUT", f"/v1/collections/notes/docs/{others}-{n}?wait=embedded", note)
        row.notes.append(f"{(node.process.usage().cpu_seconds - before) / PUTS * 1000:.1f} ms of CPU time each")


STEPS = {step.__name__.replace("_", "-"): step for step in (many, many_failover, many_costs, many_owners)}
