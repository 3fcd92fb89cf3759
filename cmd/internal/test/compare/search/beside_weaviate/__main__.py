"""Measures snipdb beside Weaviate. Run it with make bench-weaviate, which gives it a network namespace of its own."""

import argparse
import os
import shutil
import signal
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import readers
from beside_weaviate.namespace import Namespace
from beside_weaviate.ours import Snipdb
from beside_weaviate.parts import PARTS
from beside_weaviate.snippets import Snippets
from beside_weaviate.system import System
from beside_weaviate.theirs import Weaviate
from beside_weaviate.trial import Trial
from report import progress


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="path of snipdb")
    parser.add_argument("weaviate", type=Path, help="path of Weaviate's server")
    parser.add_argument("data", type=Path, help="folder with WordNet")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--scale", type=float, default=1, help="multiplies the owners, the operations and the pauses")
    args = parser.parse_args()
    if not 0 < args.scale <= 1:
        parser.error("--scale must be above 0, and at most 1")
    if not shutil.which(args.weaviate.absolute()):
        parser.error(f"{args.weaviate} is not a program; give the path of Weaviate's server")
    namespace = Namespace(args.weaviate.absolute())
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))  # Exiting also stops the servers.
    definitions = readers.wordnet(args.data)
    for name in args.parts:
        part = PARTS[name]
        progress(f"starting the servers for {name}")
        with ExitStack() as stack:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="snipdb-bench-")))
            snippets = Snippets(definitions, max(1, round(part.owners * args.scale)), has_tenants=part.has_tenants)
            systems: list[System] = [Snipdb(args.program, folder, part.nodes, snippets)]
            systems += [Weaviate(namespace, folder, part.nodes, snippets, index) for index in part.indexes]
            for system in systems:
                stack.callback(system.stop)
                system.start()
                system.create()
            trial = Trial(systems, snippets, args.scale)
            part.run(trial)
            trial.print_table(name)
            print(f"The load average is {os.getloadavg()[1]:.1f}, with {os.cpu_count()} processors.\n", flush=True)


main()
