"""Keeps files that take minutes to build in the user's cache folder, under a digest of their inputs."""

import hashlib
import inspect
import json
import os
import tempfile
from collections.abc import Callable
from importlib.metadata import version
from pathlib import Path

from corpus import Corpus
from report import progress


def kept(name: str, inputs: object, make: Callable[[Path], None]) -> Path:
    """Return a folder that the callback `make` has filled, now or in an earlier run with the same inputs."""
    digest = hashlib.sha256(json.dumps(inputs).encode()).hexdigest()[:16]
    path = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "snipdb", f"{name}-{digest}")
    if not path.exists():
        progress(f"making {path}, which takes some minutes")
        path.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=path.parent) as scratch:
            partial = Path(scratch, name)
            partial.mkdir()
            make(partial)
            partial.rename(path)
    return path


def kept_index(package: str, build: Callable[[Corpus, Path], None], corpus: Corpus) -> Path:
    """Return the cached folder with the index of a system that snipdb is compared with.

    The index is rebuilt when the corpus, the version of `package` or the source code of `build` changes.
    """
    inputs = [corpus.digest(), version(package), inspect.getsource(build)]
    return kept(package, inputs, lambda folder: build(corpus, folder))
