"""The parts of the benchmark. Each gets new servers, and makes one table."""

from collections.abc import Callable
from typing import NamedTuple

from beside_weaviate.snippets import TAG, Document
from beside_weaviate.system import CLIENTS, System
from beside_weaviate.trial import Trial, find, put, search

FLUSH_SECONDS = 75  # Weaviate writes its tables a minute after a write.
QUIET_SECONDS = 120


def memories(trial: Trial) -> list[Document]:
    """Return 250 snippets for each owner."""
    return trial.snippets.documents(25 * len(trial.snippets.owner_names), 10, 250)


def put_and_find(system: System, document: Document) -> None:
    system.put(document)
    find(system, document)


def writes(trial: Trial) -> None:
    for clients in (1, CLIENTS):
        trial.write("add one snippet", clients, trial.snippets.documents(trial.operations(400), 1, 100))
    trial.write("store 8 snippets", CLIENTS, trial.snippets.documents(trial.operations(200), 8, 500))


def owners(trial: Trial) -> None:
    snippets = trial.snippets
    trial.load(memories(trial), FLUSH_SECONDS)
    trial.idle()
    count = trial.operations(400)  # six searches of each owner
    for mode in ("vector", "text"):
        trial.search(f"an owner's first searches by {mode}", 1, snippets.queries(count, mode, of_owners=True))
        trial.warm_up(snippets.queries(count, mode, of_owners=True), search)
        trial.search(f"later searches by {mode}", CLIENTS, snippets.queries(count, mode, of_owners=True))
    trial.search("an owner's hybrid search", 1, snippets.queries(count, "hybrid", of_owners=True))
    trial.memory("right after the searches")
    trial.disk()
    trial.warm_up(snippets.documents(len(snippets.owner_names), 1, 100), put)
    writes(trial)
    trial.write("replace 8 snippets", CLIENTS, snippets.documents(trial.operations(200), 8, 500, replace=True))
    trial.write("add one, then find it", CLIENTS, snippets.documents(trial.operations(200), 1, 250), put_and_find)


def whole(trial: Trial) -> None:
    documents = memories(trial)
    trial.load(documents, QUIET_SECONDS)
    trial.idle()
    trial.memory("after the load and two quiet minutes")
    for scope, tag in (("search of all", ""), ("filter of 10 %", TAG)):
        for mode in ("vector", "text", "hybrid"):
            trial.warm_up(trial.snippets.queries(trial.operations(50), mode, tag=tag), search)
            trial.search(f"{scope}, {mode}", 1, trial.snippets.queries(trial.operations(300), mode, tag=tag))
    trial.memory("right after the searches")
    trial.pause(QUIET_SECONDS)
    trial.memory("after the searches and two quiet minutes")
    trial.disk()
    trial.restart(documents[-1])


def replicated(trial: Trial) -> None:
    trial.warm_up(trial.snippets.documents(10 * len(trial.snippets.owner_names), 1, 100), put)
    trial.measure_idle()  # Weaviate's tenants may cost more once they have data, which is no cost of a write.
    trial.idle()
    writes(trial)


class Part(NamedTuple):
    run: Callable[[Trial], None]
    owners: int
    indexes: tuple[str, ...]  # Weaviate runs once with each. HNSW is its default, and flat suits small tenants.
    nodes: int = 1
    has_tenants: bool = True


PARTS = {
    "owners": Part(owners, 200, ("HNSW", "flat")),
    "whole": Part(whole, 200, ("HNSW",), has_tenants=False),
    "replicated": Part(replicated, 20, ("flat",), nodes=3),
}
