"""A memory cgroup, in which the kernel enforces a node's limit as it does in a container."""

import re
from pathlib import Path

ROOT = Path("/sys/fs/cgroup")


class MemoryGroup:
    """A cgroup without swap. Its creator must call remove, after its processes have ended.

    The constructor raises OSError if it can't create the group, which usually takes root.
    """

    def __init__(self, name: str, limit_bytes: int) -> None:
        version_1 = re.search(r"^\d+:memory:/(.*)$", Path("/proc/self/cgroup").read_text(), re.MULTILINE)
        if version_1:
            self._folder = ROOT / "memory" / version_1[1] / name
            settings = {"memory.limit_in_bytes": limit_bytes, "memory.swappiness": 0}
        else:
            # In version 2, a group with processes can't have limited children, so this one goes to the top.
            self._folder = ROOT / name
            settings = {"memory.max": limit_bytes, "memory.swap.max": 0}
        self._folder.mkdir()
        try:
            for setting, value in settings.items():
                (self._folder / setting).write_text(str(value))
        except OSError:
            self.remove()
            raise

    def launcher(self) -> list[str]:
        """Return the beginning of a command line that runs the rest in this group."""
        return ["/bin/sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self._folder / "cgroup.procs")]

    def remove(self) -> None:
        self._folder.rmdir()
