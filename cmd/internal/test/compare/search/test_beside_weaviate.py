"""Tests of make bench-weaviate that need no Weaviate."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from beside_weaviate.namespace import check_is_new, environment
from beside_weaviate.snippets import TAG, Snippets
from beside_weaviate.system import Mark, System
from beside_weaviate.trial import Trial
from server import JSON

DEFINITIONS = [f"word{number} is a thing of the kind {number}" for number in range(100)]
NEW_LOOPBACK = {"ifname": "lo", "flags": ["LOOPBACK"]}


@pytest.mark.parametrize(
    "links", [[{"ifname": "lo", "flags": ["LOOPBACK", "UP"]}], [NEW_LOOPBACK, {"ifname": "eth0", "flags": []}], []]
)
def test_only_a_new_namespace_is_accepted(links: list[JSON]) -> None:
    check_is_new([NEW_LOOPBACK])
    with pytest.raises(SystemExit, match="new network namespace"):
        check_is_new(links)


def test_weaviate_inherits_no_setting_and_has_no_telemetry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ENABLE_MODULES", "text2vec-openai")
    settings = environment(Path("data"), 7100, [7100])
    assert "ENABLE_MODULES" not in settings
    assert settings["DISABLE_TELEMETRY"] == settings["API_BASED_MODULES_DISABLED"] == "true"


def test_a_replacement_keeps_id_and_owner_and_has_new_snippets() -> None:
    snippets = Snippets(DEFINITIONS, 4)
    old = snippets.documents(40, 2, 100)
    assert snippets.masks[TAG].mean() == 0.1
    new = snippets.documents(3, 2, 100, replace=True)
    assert [document[:3] for document in new] == [document[:3] for document in old[-3:]]
    assert list(snippets.stored.values()) == old[:-3] + new
    assert len(snippets.texts) == len(snippets.vectors) == len(snippets.owners) == new[-1].numbers.stop == 86
    assert set(snippets.owners[new[0].numbers]) == {new[0].owner}


@pytest.mark.parametrize(("has_tenants", "owner"), [(True, "a0"), (False, "")])
def test_a_first_search_covers_the_same_snippets_in_both_systems(*, has_tenants: bool, owner: str) -> None:
    snippets = Snippets(DEFINITIONS, 2, has_tenants=has_tenants)
    assert snippets.query_for(snippets.documents(1, 1, 100)[0]).owner == owner


def test_a_row_has_the_median_round_and_needs_right_hits(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(Trial, "measure_idle", Mock())
    snippets = Snippets(DEFINITIONS, 2)
    snippets.documents(4, 10, 100)
    queries = snippets.queries(3, "vector", of_owners=True)
    ours, theirs = Mock(), Mock()
    for system, name, seconds in ((ours, "ours", [9e-6, 1e-6, 2e-6]), (theirs, "theirs", [8e-6] * 3)):
        system.name = name
        system.used.side_effect = seconds * 2
        system.search = lambda query: sorted(snippets.nearest(query))
    trial = Trial([ours, theirs], snippets, 0)
    trial.search("vector", 1, queries)
    trial.print_table("part")
    assert "| vector, 1 at once, µs | 2 | 8 | 0.25 | 1.000 / 1.000 |" in capsys.readouterr().out
    theirs.search = lambda _: list(range(10))  # These belong to the first owner.
    with pytest.raises(SystemExit, match="theirs returns"):
        trial.search("vector", 1, queries)


def test_idle_time_is_subtracted() -> None:
    assert System.used(Mock(idle=0.25), Mark(cpu_seconds=1, time=10), Mark(cpu_seconds=4, time=14)) == 2
