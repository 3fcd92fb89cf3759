"""The local side of put_file and put_folder."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path

from ._cluster import Cluster, warn
from ._errors import Error
from ._gitignore import Rule, is_ignored, read_rules, rules_above

MAX_FILE_BYTES = 64 << 20  # what a node accepts
MAX_REMEMBERED = 100_000  # paths of stored files
PACKAGE_FOLDERS = ("node_modules", "site-packages")

# The codes with which a node refuses one file. After any other error, the next file would fare no better.
FILE_FAULTS = (
    "dimension_mismatch", "document_too_large", "invalid_field", "invalid_file", "invalid_vector", "limit_exceeded",
    "owner_conflict", "quota_exceeded",
)  # fmt: skip


def refuses_file(error: Error) -> bool:
    return error.code in FILE_FAULTS or error.status == 413


def walk(
    folder: Path, skip: Callable[[str], object] | None, skipped: dict[str, str], *, no_ignore: bool
) -> Iterator[tuple[str, Path]]:
    """Go through the files of a folder with their names, which are the ids that `snipctl import` gives them."""

    def files(folder: Path, below: str, inherited: list[Rule]) -> Iterator[tuple[str, Path]]:
        rules = [] if no_ignore else inherited + read_rules(folder)
        for path in sorted(folder.iterdir()):
            name = below + os.fsencode(path.name).decode(errors="replace")
            if path.name.startswith((".", "~$")) or path.name == "__MACOSX":
                skipped[name] = "hidden"
            elif skip and skip(name):
                skipped[name] = "left out by skip"
            elif path.is_symlink() or not (path.is_dir() or path.is_file()):
                skipped[name] = "a link or a special file"
            elif is_ignored(rules, path):
                skipped[name] = "named in .gitignore"
            elif path.name in PACKAGE_FOLDERS and not no_ignore:
                skipped[name] = "installed packages"
            elif path.is_dir():
                yield from files(path, name + "/", rules)
            elif path.stat().st_size > MAX_FILE_BYTES:
                skipped[name] = f"larger than {MAX_FILE_BYTES >> 20} MiB; use snipctl import"
                warn(f"{name!r} is left out, because it is {skipped[name]}")
            else:
                yield name, path

    root = folder.resolve()
    return files(root, "", rules_above(root))


def warn_of_namesake(cluster: Cluster, key: tuple[object, ...], name: str, path: Path | None, *, doubt: bool) -> None:
    """Warn if the file that was just stored may have replaced another one with its name.

    The paths tell, if this client has stored both. Otherwise `doubt` decides: the node has replaced another text, and
    nothing says that the caller meant to.
    """
    earlier = cluster.uploaded.pop((*key, name), None)
    if len(cluster.uploaded) >= MAX_REMEMBERED:
        cluster.uploaded.clear()
    if path:
        cluster.uploaded[(*key, name)] = str(path.resolve())
    advice = "To keep files with the same name apart, use put_folder, or pass their paths as name="
    if path and earlier:
        if earlier != str(path.resolve()):
            warn(f"{str(path)!r} was stored under the same name as {earlier!r}, and replaces its documents. {advice}")
    elif doubt:
        warn(f"{name!r} has replaced another text with that name. {advice}; for a new version, pass sync=True")
