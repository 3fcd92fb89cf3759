"""snipdb.local(), with the server that TestPythonClient has put into the PATH."""

from __future__ import annotations

import fcntl
import multiprocessing
import os
import pickle
import subprocess
import sys
from pathlib import Path

import pytest

import snipdb

pytestmark = pytest.mark.usefixtures("endpoints")  # skips the tests outside of TestPythonClient


def test_temporary_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setenv("SNIPDB_BOOTSTRAP_EXPECT", "3")  # a setting of another node
    with snipdb.local() as db, snipdb.local() as other:
        db.collection("notes").put("n1", "text")
        assert other.collections() == []
        child = multiprocessing.get_context("fork").Process(target=db.close)
        child.start()
        child.join()
        with pickle.loads(pickle.dumps(db)) as copied:  # noqa: S301
            assert copied.collection("notes").count() == 1
        assert db.collection("notes").count() == 1
    assert list(tmp_path.iterdir()) == []


def test_directory_is_kept_and_shared(tmp_path: Path) -> None:
    first = snipdb.local(tmp_path / "memory")
    with snipdb.local(tmp_path / "memory") as second:
        assert second.endpoints == first.endpoints
        with pytest.raises(snipdb.Error, match="already runs"):
            snipdb.local(tmp_path / "memory", flags=["--profile=small"])
        first.close()
        second.collection("notes").put("n1", "text")
    with snipdb.local(tmp_path / "memory", flags=["--profile=small"]) as again:
        assert again.collection("notes").count() == 1


def test_node_ends_with_a_killed_parent(tmp_path: Path) -> None:
    program = "import os, sys, snipdb; db = snipdb.local(sys.argv[1]); os.fork(); print(flush=True); sys.stdin.read()"
    env = os.environ | {"PYTHONPATH": str(Path(snipdb.__file__).parents[1])}
    command = [sys.executable, "-c", program, str(tmp_path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env) as parent:  # noqa: S603
        assert parent.stdout
        assert parent.stdout.readline()
        parent.kill()  # its forked child lives on
        with (tmp_path / "local.log").open() as log:
            fcntl.flock(log, fcntl.LOCK_EX)  # the node holds this lock while it runs
            assert '"stopped"' in log.read()


def test_node_that_does_not_start() -> None:
    with pytest.raises(snipdb.Error, match="unknown flag: --unknown"):
        snipdb.local(flags=["--unknown"])


def test_without_the_server(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "")
    with pytest.raises(snipdb.Error, match=r"pip install \./deploy/package"):
        snipdb.local()
