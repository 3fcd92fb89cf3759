import os
import threading
from collections.abc import Callable
from typing import Any


class PerProcess[T]:
    """A value of which each process has its own: a lock, or a pool of connections.

    A forked child inherits the parent's sockets, on which it would read the responses to others' requests, and locks
    that no thread of the child will release. The inherited values are neither used nor closed. This compares process
    ids, because servers that fork in C, such as uWSGI, don't run the hooks of os.register_at_fork.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._values = {os.getpid(): make()}

    def get(self) -> T:
        pid = os.getpid()
        try:
            return self._values[pid]
        except KeyError:
            return self._values.setdefault(pid, self._make())  # atomic, so all threads get the same one

    def __reduce__(self) -> tuple[Any, ...]:
        return PerProcess, (self._make,)


def new_lock() -> threading.Lock:
    """Return a lock. Pickles of clients name this function."""
    return threading.Lock()
