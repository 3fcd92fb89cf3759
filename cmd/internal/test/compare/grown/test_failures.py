"""Tests that the benchmark detects failures, such as failed writes and memory use above the limit."""

import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import patch

from data import Data
from node import COLLECTION
from process import wait_until
from run import Run, Settings, run_step
from table import Row

DATA = Data(1000, ["a text"])


def test_failed_writes_and_a_peak_above_the_limit(settings: Settings) -> None:
    def step(run: Run) -> None:
        node = run.start("n1").ready()
        assert node.failures() == []
        with patch.object(node, "attempt", return_value=(503, "no_leader")) as attempt, Row(run, "row", node):
            wait_until("the light load writes", lambda: attempt.called)
        with patch.object(node, "attempt", side_effect=[(429, "memory_low"), (201, "{}")]):
            node.call("POST", COLLECTION + "/docs", DATA.new_document())
        with patch.object(node.process, "_proc", return_value=f"0 {2**30} 0"):
            wait_until("the memory is sampled", lambda: node.process.peak_memory > 2**40)

    write, retry, peak = run_step(step, settings, DATA)
    assert "writes failed" in write
    assert "memory_low" in retry
    assert "above its limit" in peak


def test_a_retry_hides_no_failed_write(settings: Settings) -> None:
    def step(run: Run) -> None:
        node = run.start("n1").ready()
        done = (200, '{"done":true}')
        responses = [(504, "timeout"), done, (200, '{"status":503}'), done, (503, "a search may be retried"), done]
        with patch.object(node, "attempt", side_effect=responses), patch("time.sleep"):
            node.call("POST", COLLECTION + "/docs", DATA.new_document())
            node.import_lines(DATA.new_document())
            node.search(DATA.query(0))

    (failure,) = run_step(step, settings, DATA)
    assert "2 writes were retried" in failure


def test_a_node_that_has_died(settings: Settings) -> None:
    (failure,) = run_step(lambda run: run.start("n1").process.stop(signal.SIGKILL), settings, DATA)
    assert "has exited" in failure


def test_a_failed_step_fails_the_program(settings: Settings, tmp_path: Path) -> None:
    (tmp_path / "a.txt").write_text("some words " * 20)
    command = [sys.executable, "-B", "grown.py", str(settings.snipdb), str(settings.snipctl), "1000", "purge"]
    command += [f"--texts={tmp_path}", "--flags=--no-such-flag"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)  # noqa: S603
    assert result.returncode == 1
    assert "these steps have failed: load purge" in result.stderr
