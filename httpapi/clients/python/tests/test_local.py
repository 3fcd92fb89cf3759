"""snipdb.local(), with the server that TestPythonClient has put into the PATH."""

import asyncio
import fcntl
import multiprocessing
import os
import pickle
import shutil
import subprocess
import sys
from pathlib import Path

import httpx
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


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
def test_another_user_is_refused() -> None:
    with snipdb.local() as db:
        url = f"{db.endpoints[0]}/v1/collections"
        assert httpx.get(url).is_success
        curl = ["curl", "--silent", "--noproxy", "*", url]
        assert b"runs as user 65534" in subprocess.check_output(curl, user=65534)  # noqa: S603


def test_node_is_private_where_the_kernel_cannot_tell(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # In a user namespace without a mapping, all users have the same id.
    sandboxed = tmp_path / "snipdb"
    sandboxed.write_text(f'#!/bin/sh\nexec unshare --user {shutil.which("snipdb")} "$@"\n')
    sandboxed.chmod(0o700)
    if subprocess.call([sandboxed, "--help"], stdout=subprocess.DEVNULL) != 0:  # noqa: S603
        pytest.skip("user namespaces are not allowed here")

    async def count(endpoints: list[str]) -> int:
        async with snipdb.AsyncClient(endpoints) as client:
            return await client.collection("notes").count()

    memory = tmp_path / "memory"
    with monkeypatch.context() as sandbox:
        sandbox.setenv("PATH", str(tmp_path), prepend=os.pathsep)
        with snipdb.local(memory) as db, snipdb.local(memory) as second:
            db.collection("notes").put("n1", "text")
            assert httpx.get(f"{db.endpoints[0]}/v1/collections").status_code == httpx.codes.UNAUTHORIZED
            assert (memory / "local.token").stat().st_mode & 0o077 == 0
            assert second.collection("notes").count() == 1
            assert asyncio.run(count(db.endpoints)) == 1
            with pickle.loads(pickle.dumps(db)) as copied:  # noqa: S301
                assert copied.collection("notes").count() == 1
    with snipdb.local(memory) as db:
        assert db.collection("notes").count() == 1
        assert not (memory / "local.token").exists()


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
