"""An application that keeps starting workers. Each opens its collection as the README teaches, and stores one text.

It prints the id of each stored text, and ends when its standard input is closed. Any error or warning ends it too.
"""

import itertools
import os
import select
import sys
import warnings

import snipdb

PAUSE = 0.05  # seconds between two workers


def work(id: str) -> None:
    with snipdb.Client(os.environ["SNIPCTL_ENDPOINTS"].split(",")) as db:
        memory = db.collection("notes", owner=("agent", "a1"), ids="per_owner", embedder="local")
        memory.put(id, f"The text of {id}.", wait="embedded")


warnings.simplefilter("error", RuntimeWarning)
for number in itertools.count():
    work(f"worker-{number}")
    print(f"worker-{number}", flush=True)
    if select.select([sys.stdin], [], [], PAUSE)[0]:
        break
