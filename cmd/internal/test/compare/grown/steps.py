"""The benchmark's steps, each an operator's task. Every step except "load" begins with a copy of the loaded node."""

import json
import shutil
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from statistics import fmean

from node import COLLECTION, Node
from pagecache import PageCache, UnmeasurableError
from process import MB, StepError, disk_bytes, wait_until
from run import Run
from table import Row

CLEANUP_SECONDS = 12  # a node may be quiet for a while before it reclaims the space of deleted documents
REST_SECONDS = 150  # a node frees its Raft log after a minute without writes, and replaced files after another
HALF_OF_THE_SLOTS = 128
TRAFFIC_CLIENTS = 8
TRAFFIC_SEARCHES = 4000  # enough to last until the indexes are back
COLD_SEARCHES = 10  # searches per row of the table
READ_AHEAD_SECONDS = 0.01  # the kernel may still be reading ahead when the response arrives


def load(run: Run) -> None:
    node = run.start("n1").ready()
    node.create_collection()
    data_dir = run.folder / "n1"
    with Row(run, "load") as row:
        run.store(node, range(run.data.documents))
        node.call("POST", "/v1/cluster/snapshot")
        row.notes.append(node.settle().rewritten_vectors())
    with Row(run, f"  then at rest for {REST_SECONDS} s") as row:
        time.sleep(REST_SECONDS)
        sizes = (run.data.raw_bytes, node.stored_bytes(), disk_bytes(data_dir))
        raw, stored, on_disk = (int(size / run.data.snippets) for size in sizes)
        row.notes.append(f"bytes a snippet: {raw} raw, {stored} in RocksDB, {on_disk} on disk")
    run.stop(node)
    shutil.rmtree(run.settings.loaded, ignore_errors=True)
    data_dir.rename(run.settings.loaded)


def restart(run: Run) -> None:
    run.copy_loaded()
    node = _measure_start(run, "start")
    with Row(run, "idle for 30 s, without writes"):
        time.sleep(30)
    with Row(run, "the light load alone, for 30 s", node):
        time.sleep(30)
    run.store(node, run.data.changes(10_000))
    run.stop(node, signal.SIGKILL)
    _measure_start(run, "start after a kill")


def _measure_start(run: Run, name: str) -> Node:
    query = run.data.query(run.data.small_owner())
    with Row(run, f"{name}, until an owner's search"):
        node = run.start("n1")
        wait_until("a search works", lambda: node.attempt("POST", COLLECTION + "/search", query)[0] == 200)
    with Row(run, "  then until it is quiet", node):
        return node.settle()


def traffic(run: Run) -> None:
    """Restart while clients search the whole collection. The same searches of the warm node show what is usual."""
    run.copy_loaded()
    data = run.data
    # Each condition keeps many documents, so that no stored index can stand in for the filter index.
    rare = {"kind": "fact", "importance": {"$gte": 9}, "session": {"$like": "%7-%"}}
    by_vector = {"text": None, "approximate": True}
    for name, more in (("filtered", {"vector_base64": None, "filter": rare}), ("vector", by_vector)):
        queries = [data.query(data.random_small_owner(), owners=None, **more) for _ in range(TRAFFIC_SEARCHES)]
        node = run.start("n1").ready()
        node.search(queries[0])  # the first approximate search trains the index, which no restart repeats
        run.stop(node.settle())
        with Row(run, f"start, and {len(queries):,} {name} searches") as row:
            node = run.start("n1").ready()
            row.notes.append(_search_at_once(node, queries))
        with Row(run, "  the same searches again") as row:
            row.notes.append(_search_at_once(node, queries))
        run.stop(node)


def _search_at_once(node: Node, queries: list[str]) -> str:
    """Search from several clients, wait until the node is quiet, and return a note on the slowest search."""

    def seconds(query: str) -> float:
        began = time.monotonic()
        node.search(query)
        return time.monotonic() - began

    with ThreadPoolExecutor(TRAFFIC_CLIENTS) as clients:
        slowest = max(clients.map(seconds, queries))
    node.settle()
    return f"the slowest took {slowest:.2f} s"


def owner(run: Run) -> None:
    _measure_requests(run, run.start_loaded())


def _measure_requests(run: Run, node: Node, indent: str = "") -> None:
    def measure(times: int, name: str, request: Callable[[], object]) -> None:
        with Row(run, f"{indent}{times:,} {name}", node):
            for _ in range(times):
                request()
            node.settle(1)

    query = run.data.query
    rank = run.data.random_small_owner
    newest = f"{COLLECTION}/docs?order=-created_at&limit=20&owner_type=user"
    measure(1000, "hybrid searches, small owners", lambda: node.search(query(rank())))
    measure(1000, "searches with a filter, small owners", lambda: node.search(query(rank(), filter={"kind": "fact"})))
    measure(100, "hybrid searches, largest owner", lambda: node.search(query(0)))
    measure(20, "hybrid searches, all owners", lambda: node.search(query(rank(), owners=None)))
    measure(1000, "lists of 20, small owners", lambda: node.call("GET", f"{newest}&owner_id=u{rank()}"))
    measure(1000, "new documents", lambda: node.call("POST", COLLECTION + "/docs", run.data.new_document()))


def snapshot(run: Run) -> None:
    node = run.start_loaded()
    with Row(run, "4 Raft snapshots, a second apart", node) as row:
        for _ in range(4):  # every fourth flush starts a compaction
            time.sleep(1)
            node.call("POST", "/v1/cluster/snapshot")
        row.notes.append(node.settle().rewritten_vectors())


def backup(run: Run) -> None:
    node = run.start_loaded()
    with Row(run, "first backup", node):
        run.back_up(node).succeed()
    with Row(run, "12 backups, each after 0.1 % changed", node) as row:
        raw_before = run.data.raw_bytes
        sizes = []
        for _ in range(12):
            before = disk_bytes(run.backups)
            run.store(node, run.data.changes(run.data.snippets / 1000))
            run.back_up(node.settle(1)).succeed()
            sizes.append(f"{(disk_bytes(run.backups) - before) / MB:.0f}")
        changed = (run.data.raw_bytes - raw_before) / MB
        row.notes += [f"{changed:.1f} MB changed", f"each: {' '.join(sizes)}", node.rewritten_vectors()]


def restore(run: Run) -> None:
    """Follow the runbook to get one owner's deleted documents back."""
    node = run.start_loaded()
    rank = run.data.small_owner()
    had = node.count(rank)
    run.back_up(node).succeed()
    run.delete_owner(node, rank)
    node.settle()
    with Row(run, "restore"):
        run.snipdb("restore", "past", f"--from={run.backups.as_uri()}").succeed()
    with Row(run, "  then start it, and copy one owner back", node) as row:
        export = run.folder / "owner.ndjson"
        run.snipctl(run.start("past").ready(), "export", "memory", str(export), f"--owner=user/u{rank}").succeed()
        run.snipctl(node, "import", "memory", str(export)).succeed()
        has = node.count(rank)
        if has < had:  # more is fine, because Row's background writes may have added documents
            raise StepError(f"only {has} of {had} documents are back")
        row.notes.append(f"{had} documents, {export.stat().st_size / MB:.2f} MB")


def purge(run: Run) -> None:
    node = run.start_loaded()
    rank = run.data.small_owner()
    run.back_up(node).succeed()
    node.settle()
    with Row(run, "delete a small owner, and purge", node) as row:
        row.notes.append(f"{node.count(rank)} documents")
        run.delete_owner(node, rank)
        run.snipctl(node, "purge").succeed()
        node.settle()
    with Row(run, "  the next backup", node):
        run.back_up(node).succeed()


def delete(run: Run) -> None:
    node = run.start_loaded()
    with Row(run, "delete the largest owner", node) as row:
        row.notes.append(f"{node.count(0):,} documents")
        run.delete_owner(node, 0)
        node.settle(CLEANUP_SECONDS)


def small(run: Run) -> None:
    run.copy_loaded()
    limit = run.settings.small_memory
    with Row(run, f"{limit}: start, until it is quiet"):
        node = run.start("n1", f"--memory-limit={limit}").ready().settle()
    _measure_requests(run, node, indent="  ")
    with Row(run, "  import 50,000 snippets", node) as row:
        run.store(node, run.data.changes(50_000))
        row.notes.append(node.settle().rewritten_vectors())


def cold(run: Run) -> None:
    """Count the disk reads of searches, which the page cache of a large machine hides from the other steps."""
    run.copy_loaded()
    data = run.data
    limit = run.settings.small_memory
    node = run.start("n1", f"--memory-limit={limit}").ready().settle()
    # These searches warm the node's own caches, and make it start loading its indexes.
    node.search(data.query(0, owners=None))
    node.search(data.query(0, filter={"kind": "fact"}))
    for _ in range(200):
        node.search(data.query(data.random_small_owner()))
    node.settle()
    for snippets in (100, 1000):
        plain = [data.query(data.random_owner_of(snippets)) for _ in range(COLD_SEARCHES)]
        _measure_reads(run, node, f"{limit}: cold searches, owners of {snippets:,}", plain)
        filtered = [data.query(data.random_owner_of(snippets), filter={"kind": "fact"}) for _ in range(COLD_SEARCHES)]
        _measure_reads(run, node, "  with a filter", filtered)
    _measure_reads(run, node, f"{limit}: a cold search, all owners", [data.query(1, owners=None)])
    by_vector = {"owners": None, "text": None, "approximate": True}
    node.search(data.query(0, **by_vector))  # starts to build the approximate index
    node.settle()
    approximate = [data.query(data.random_small_owner(), **by_vector) for _ in range(COLD_SEARCHES)]
    _measure_reads(run, node, "  approximate searches by vector", approximate)


def _measure_reads(run: Run, node: Node, name: str, queries: list[str]) -> None:
    cache = PageCache(node.process.pid, run.folder / "n1" / "state")
    with Row(run, name) as row:  # no background writes here, because their disk reads would be counted too
        measured = []
        try:
            for query in queries:
                cache.drop()
                node.search(query)
                time.sleep(READ_AHEAD_SECONDS)
                measured.append(cache.reads())
        except UnmeasurableError as error:
            row.notes.append(f"not measured: {error}")
            return
        requests = fmean(reads.requests for reads in measured)
        size = fmean(reads.size for reads in measured)
        row.notes.append(f"{requests:,.0f} reads and {size / MB:,.2f} MB a search")


def join(run: Run) -> None:
    node = run.start_loaded()
    _measure_catching_up(run, node, "a new node joins")
    before = node.log_bytes()
    run.store(node, run.data.changes(80_000))  # enough for a snapshot, which trims the log
    missed = (node.settle().log_bytes() - before) / MB
    _measure_catching_up(run, node, "it returns after 80,000 snippets", f"it missed {missed:.0f} MB of log")


def _measure_catching_up(run: Run, leader: Node, name: str, *notes: str) -> None:
    with Row(run, name, leader) as row:
        # A learner replicates like any follower, and the leader can go on without it.
        second = run.start("n2", "--learner", f"--join={leader.url}").ready()
        second.call("POST", COLLECTION + "/search?consistency=linearizable", run.data.query(0))
        row.sent_bytes = second.settle().received_bytes()
        row.notes += notes
    run.stop(second)


def shard(run: Run) -> None:
    node = run.start_loaded()
    with Row(run, "add a second shard", node) as row:
        row.sent_bytes = _add_shard(run, node).received_bytes()
        row.notes.append("at the source, " + node.rewritten_vectors())


def _add_shard(run: Run, node: Node) -> Node:
    second = run.start("n2", "--shard=b", "--bootstrap-expect=1", f"--join={node.url}")

    def is_balanced() -> bool:
        if second.process.has_exited():
            raise second.process.exit_error()
        shards = node.call("GET", "/v1/cluster/status").get("shards") or []
        return len(shards) == 2 and all(s.get("slots") == HALF_OF_THE_SLOTS and not s.get("leaving") for s in shards)

    wait_until("the shards are balanced", is_balanced, 2)
    second.settle()
    node.settle(CLEANUP_SECONDS)
    return second


def shard_backup(run: Run) -> None:
    node = run.start_loaded()
    _add_shard(run, node)
    # At this rate, the backup lasts about two minutes. Long vectors let even a slow machine import 330 MB in that time.
    rate = max(1, int(node.stored_bytes() / 2**20 / 120))
    snippets = json.dumps([{"content": "A note.", "vector_base64": run.data.vector(0, parts=24)}])
    with Row(run, "back up two shards, and import 330 MB", node):
        task = run.back_up(node, f"--mib-per-second={rate}")
        wait_until("the backup has begun", lambda: disk_bytes(run.backups) or task.has_exited(), 0.3)
        for first in range(0, 9000, 100):
            lines = "\n".join(f'{{"id":"{n}","snippets":{snippets}}}' for n in range(first, first + 100))
            node.import_lines(lines, "/v1/collections/long")
        task.succeed()


STEPS = {
    step.__name__.replace("_", "-"): step
    for step in (
        *(load, restart, traffic, owner, snapshot, backup, restore),
        *(purge, delete, small, cold, join, shard, shard_backup),
    )
}
