"""Runs a node until no process uses it any more: _supervisor.py LOCK_FILE TEMPORARY_DIRECTORY COMMAND...

Each user holds a shared lock on the file, which the kernel releases however the user ends. This program waits for the
exclusive lock, stops the node, and deletes the temporary directory unless that argument is empty.
"""

import ctypes
import fcntl
import os
import shutil
import signal
import subprocess
import sys
import threading

STOP_TIMEOUT = 10  # seconds for a graceful shutdown
PR_SET_PDEATHSIG = 1


def end_with_parent() -> None:
    """Have Linux stop the node if this program is killed."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGTERM)


def main(lock_file: str, temporary: str, *command: str) -> None:
    lock = os.open(lock_file, os.O_RDWR)
    node = subprocess.Popen(command, preexec_fn=end_with_parent)  # noqa: PLW1509, S603  # there are no threads yet

    def stop_when_unused() -> None:
        fcntl.flock(lock, fcntl.LOCK_EX)
        node.terminate()
        try:
            node.wait(STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            node.kill()

    signal.signal(signal.SIGTERM, lambda *_: node.terminate())
    threading.Thread(target=stop_when_unused, daemon=True).start()
    node.wait()
    if temporary:
        shutil.rmtree(temporary, ignore_errors=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
