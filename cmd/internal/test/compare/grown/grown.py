"""make bench-grown: what an operator's steps cost on a node that has grown. It needs only Python and Linux."""

import argparse
import shlex
import signal
import sys
import tempfile
import zlib
from pathlib import Path

import many
import steps
from data import Data
from run import SMALL_MEMORY_LIMIT, Settings, run_step
from table import print_header
from texts import generated_pieces, pieces_from

MIN_SIZE = 1000  # snippets; with fewer, the small owners might have no documents
STEPS = steps.STEPS | many.STEPS


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("snipdb", type=Path)
    parser.add_argument("snipctl", type=Path)
    parser.add_argument("size", type=int, help="the number of snippets")
    parser.add_argument("steps", nargs="*", help=f"some of: {' '.join(STEPS)}")
    parser.add_argument("--texts", type=Path, help='a folder with *.txt, or *.ndjson with "text"')
    parser.add_argument("--keep", type=Path, help="a folder in which the loaded node stays for the next run")
    parser.add_argument("--flags", type=shlex.split, default=[], help="more flags for all nodes")
    parser.add_argument("--small-memory", default=SMALL_MEMORY_LIMIT, help='the memory limit in "small" and "cold"')
    args = parser.parse_args()
    if args.size < MIN_SIZE:
        parser.error(f"the size must be at least {MIN_SIZE}")
    if not set(args.steps) <= STEPS.keys():
        parser.error(f"the steps are: {' '.join(STEPS)}")
    for program in (args.snipdb, args.snipctl):
        if not program.is_file():
            parser.error(f"there is no program {program}")
    return args


def main() -> None:
    args = parse_arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the nodes are stopped too
    pieces = pieces_from(args.texts) if args.texts else generated_pieces()
    if not pieces:
        sys.exit(f'{args.texts} has no texts: give a folder with *.txt, or *.ndjson with "text"')
    data = Data(args.size, pieces)
    failed = []
    with tempfile.TemporaryDirectory(prefix="snipdb-bench-") as temporary:
        folder = Path(args.keep or temporary).resolve()
        folder.mkdir(parents=True, exist_ok=True)
        # The folder's name includes a checksum of the texts, because queries would find nothing in a node that an
        # earlier run loaded with different texts.
        loaded = folder / f"loaded-{args.size}-{zlib.crc32(ascii(pieces).encode()):08x}"
        settings = Settings(args.snipdb.resolve(), args.snipctl.resolve(), loaded, args.flags, args.small_memory)
        names = [name for name in args.steps or STEPS if name != "load"]
        needs_loaded = any(name in steps.STEPS for name in names)
        if "load" in args.steps or (needs_loaded and not loaded.exists()):
            names.insert(0, "load")
        print_header(f"{args.size:,} snippets")
        for name in names:
            data.random.seed(name)
            failures = run_step(STEPS[name], settings, data)
            for failure in failures:
                print(f"{name}: {failure}", file=sys.stderr)
            if failures:
                failed.append(name)
    if failed:
        sys.exit(f"these steps have failed: {' '.join(failed)}")


if __name__ == "__main__":
    main()
