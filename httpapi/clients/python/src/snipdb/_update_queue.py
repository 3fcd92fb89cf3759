import os
from collections.abc import Hashable
from time import monotonic

from ._calls import Sleep, Steps

POLL_INTERVAL = 0.01  # seconds between checks whether an update is first in the queue
LEASE = 5.0  # seconds for which one attempt may block the other updates, in case its function is slow


class UpdateTicket:
    """The place of an update in the queue of updates to the same document.

    Each successful update makes all concurrent ones fail their revision check, so an unlucky update could starve.
    After its first failure, an update therefore joins a FIFO queue that this process shares.
    """

    def __init__(self, document: Hashable, deadline: float) -> None:
        self.document = (os.getpid(), document)  # a forked child doesn't wait for its parent's updates
        self.deadline = deadline
        self.until = 0.0
        """When the lease ends. After that, the other updates no longer wait for this one."""

    def wait(self) -> Steps[None]:
        """Wait for the updates that are ahead in the queue. Usually there are none."""
        while (now := monotonic()) < self.deadline:
            self.until = now + LEASE
            first = next((other for other in _queue if other.document == self.document and other.until > now), self)
            if first is self:
                return
            self.enqueue()
            yield Sleep(POLL_INTERVAL)

    def enqueue(self) -> None:
        if self not in _queue:
            _queue.append(self)

    def leave(self) -> None:
        if self in _queue:
            _queue.remove(self)


_queue: list[UpdateTicket] = []  # shared by all clients. Each list operation is atomic, so threads need no lock
