"""One run of a step, which owns its processes and its files, and collects its failures."""

import os
import shutil
import signal
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from cgroup import MemoryGroup
from data import Data
from node import Node
from process import Process, StepError

MEMORY_LIMIT = "4GiB"  # as in deploy/kubernetes.yaml
SMALL_MEMORY_LIMIT = "512MiB"


@dataclass(frozen=True)
class Settings:
    snipdb: Path
    snipctl: Path
    loaded: Path
    """The data directory that the step "load" leaves. Steps work beside it, so that they can link to its files."""
    flags: Sequence[str] = ()
    small_memory: str = SMALL_MEMORY_LIMIT


class Run:
    def __init__(self, settings: Settings, data: Data, folder: Path) -> None:
        self.settings = settings
        self.data = data
        self.folder = folder
        self.backups = folder / "backups"
        self.backups.mkdir()
        self.processes: list[Process] = []
        self.nodes: list[Node] = []  # the nodes that the step hasn't stopped yet
        self.failures: list[str] = []
        self.groups: dict[Path, MemoryGroup] = {}  # by the data directory of the node

    def confine(self, name: str, limit_bytes: int) -> bool:
        """Have a node start in a memory cgroup of its own. Return False if none can be created."""
        try:
            self.groups[self.folder / name] = MemoryGroup(f"snipdb-bench-{os.getpid()}-{name}", limit_bytes)
        except OSError:
            return False
        return True

    def _spawn(self, program: Path, *arguments: str, data_dir: Path | None = None) -> Process:
        log = self.folder / f"{program.name}-{len(self.processes)}.log"
        launcher = self.groups[data_dir].launcher() if data_dir in self.groups else []
        process = Process([*launcher, str(program), *arguments], log, data_dir)
        self.processes.append(process)
        return process

    def snipdb(self, command: str, name: str, *flags: str) -> Process:
        data_dir = self.folder / name
        arguments = [command, f"--node-id={name}", f"--data-dir={data_dir}", *flags]
        return self._spawn(self.settings.snipdb, *arguments, data_dir=data_dir)

    def snipctl(self, node: Node, *arguments: str) -> Process:
        return self._spawn(self.settings.snipctl, f"--endpoints={node.url}", "--timeout=10m", *arguments)

    def start(self, name: str, *flags: str) -> Node:
        defaults = ["--http-addr=127.0.0.1:0", "--raft-addr=127.0.0.1:0", "--log-format=json"]
        defaults += [f"--memory-limit={MEMORY_LIMIT}", *self.settings.flags]
        node = Node(self.snipdb("serve", name, *defaults, *flags))
        self.nodes.append(node)
        return node

    def stop(self, node: Node, how: signal.Signals = signal.SIGTERM) -> None:
        self.nodes.remove(node)
        self.failures += node.failures()
        node.process.stop(how)
        if how == signal.SIGTERM:
            node.process.succeed()

    def copy_loaded(self) -> None:
        """Copy the data directory that the step "load" has left, as the data directory of node n1."""
        if not self.settings.loaded.exists():
            raise StepError("the data isn't loaded")
        shutil.copytree(self.settings.loaded, self.folder / "n1", copy_function=_link_or_copy)

    def start_loaded(self) -> Node:
        self.copy_loaded()
        return self.start("n1").ready().settle()

    def store(self, node: Node, numbers: Sequence[int]) -> None:
        size = self.data.batch_size
        for first in range(0, len(numbers), size):
            node.import_lines("\n".join(map(self.data.document, numbers[first : first + size])))

    def back_up(self, node: Node, *flags: str) -> Process:
        return self.snipctl(node, "backup", "create", f"--to={self.backups.as_uri()}", *flags)

    def delete_owner(self, node: Node, rank: int) -> None:
        self.snipctl(node, "doc", "delete", "memory", f"--owner=user/u{rank}").succeed()


def _link_or_copy(source: str, target: str) -> None:
    if source.endswith((".sst", ".blob")):  # RocksDB never changes these
        os.link(source, target)
    else:
        shutil.copy2(source, target)


def run_step(step: Callable[[Run], None], settings: Settings, data: Data) -> list[str]:
    """Run a step in a temporary folder, and return its failure messages."""
    with tempfile.TemporaryDirectory(prefix="run-", dir=settings.loaded.parent) as folder:
        run = Run(settings, data, Path(folder))
        try:
            step(run)
            while run.nodes:
                run.stop(run.nodes[-1], signal.SIGKILL)
        except StepError as error:
            run.failures.append(str(error))
        finally:
            for process in run.processes:
                process.stop(signal.SIGKILL)
            for group in run.groups.values():
                group.remove()
    return run.failures
