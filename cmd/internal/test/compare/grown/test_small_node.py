"""A short run of the benchmark for the regular test suite. Long vectors fill a small node within seconds."""

from data import Data
from run import Run, Settings, run_step
from table import Row
from texts import generated_pieces

ROUNDS = 8


def outgrow_the_caches(run: Run) -> None:
    data = run.data
    node = run.start("n1", "--memory-limit=256MiB").ready()
    node.create_collection()
    with Row(run, "import and search in turn", node) as row:
        for n in range(ROUNDS):
            run.store(node, range(data.documents * n // ROUNDS, data.documents * (n + 1) // ROUNDS))
            for rank in range(20):
                node.search(data.query(rank, filter={"kind": "fact"}))
            node.search(data.query(0, owners=None, limit=50))
            assert node.failures() == []  # stop early: a failing node would take minutes for the remaining rounds
        caches = node.metric("storage_block_cache_capacity_bytes") + node.metric("storage_vector_memory_limit_bytes")
        stored = node.stored_bytes()
        row.notes.append(f"the data is {stored / caches:.1f} times the caches")
    assert stored >= 3 * caches
    assert stored > node.metric("process_memory_limit_bytes")


def test_a_node_with_default_budgets_takes_more_data_than_memory(settings: Settings) -> None:
    assert run_step(outgrow_the_caches, settings, Data(18_000, generated_pieces(), vector_parts=16)) == []
