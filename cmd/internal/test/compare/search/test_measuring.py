"""Tests of the parts whose mistakes a table wouldn't show."""

import os

import numpy as np
import pytest

import quality
import readers
from metrics import ndcg, recall
from node import serve
from timing import Row, Series, measure, neighbour_recall, print_comparison
from workload import HELD_OUT, QUERIES, SIZE, Corpus, Query, make_rows


@pytest.mark.parametrize(
    ("hits", "relevant", "want_recall", "want_ndcg"),
    [
        ("", "a", 0, 0),
        ("ab", "ba", 1, 1),
        ("xya", "a", 1, 0.5),
        ("xa", "ab", 0.5, 0.3869),
        ("0123456789a", "a", 0, 0),
        ("0123456789", "0123456789abcdefghij", 0.5, 1),
    ],
)
def test_metrics(hits: str, relevant: str, want_recall: float, want_ndcg: float) -> None:
    assert recall(hits, set(relevant)) == want_recall
    assert ndcg(hits, set(relevant)) == pytest.approx(want_ndcg, abs=1e-4)


def test_true_hits_match_the_filter_and_include_ties() -> None:
    vectors = np.arange(200, dtype=np.float32).reshape(-1, 1)
    corpus = Corpus([""] * 200, vectors)
    tagged = [number for number in range(200) if "p10" in corpus.metadata(number)]
    assert len(tagged) == 20
    assert corpus.nearest(Query(vector=vectors[1], tag="p10")) == set(tagged[-10:])
    vectors[0] = vectors[190]
    nearest = corpus.nearest(Query(vector=vectors[1]))
    assert neighbour_recall([[0, *range(191, 200)]], [nearest]) == 1
    assert neighbour_recall([range(185, 195)], [nearest]) == 0.5


def test_queries_are_distinct_and_their_owners_have_the_named_size() -> None:
    vectors = np.arange(SIZE, dtype=np.float32).reshape(-1, 1)
    rows = make_rows([Query(str(number), vectors[number]) for number in range(5 * QUERIES)], vectors[-HELD_OUT:])
    assert len({query.text or str(query.vector) for row in rows.values() for query in row}) == len(rows) * QUERIES
    owners = Corpus([""] * SIZE, vectors).owners
    assert owners.count(rows["hybrid, owner of 100"][-1].owner) == 100
    assert owners.count(rows["hybrid, owner of 1,000"][-1].owner) == 1000


def measured(system: str, microseconds: int) -> Series:
    """Return a series whose clock advances by that time with each search."""
    calls: list[int] = []

    def search() -> list[int]:
        calls.append(microseconds)
        return []

    series = Series(system, [search] * QUERIES, lambda: sum(calls) / 1e6)
    measure([series])
    assert len(calls) == QUERIES
    return series


def test_the_fastest_peer_counts(capsys: pytest.CaptureFixture[str]) -> None:
    peers = [measured("slow", 300), measured("fast", 100)]
    print_comparison([Row("exact", measured("snipdb", 800), peers), Row("text", measured("snipdb", 50), peers)])
    output = capsys.readouterr().out
    assert "| exact | fast | 800 / 100 | 8.00 |" in output
    assert "mean is 2.00, and 0.50 without the first row" in output


def test_a_low_recall_is_pointed_out(capsys: pytest.CaptureFixture[str]) -> None:
    row = Row("vector", measured("snipdb", 1), [measured("peer", 1)], [{7}] * QUERIES)
    print_comparison([row, row])
    assert '"vector", snipdb misses the recall' in capsys.readouterr().out


def test_a_node_returns_hits_as_the_readers_name_them() -> None:
    data = readers.DataSet()
    data.add("Ana: I like tea")
    id, _ = data.add("Ana: Hello", "Ben: I was in Lisbon")
    with serve(os.environ["SNIPDB_PROGRAM"]) as node:
        node.store("chat", data.documents)
        assert quality.search(node, "chat", readers.Query("Lisbon", set()), {"mode": "text"})[0] == (id, 1)
        assert node.cpu_seconds() > 0
        assert node.memory_mib() > 1
