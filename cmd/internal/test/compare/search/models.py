"""make bench-models: the memory of a node that has loaded its models and stored one document."""

import argparse

from imports import print_import_times
from node import MINILM, RERANKER, serve
from report import print_table, short_name
from server import wait_until

MULTILINGUAL = "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2"
FLAGS = {
    "no model": [],
    short_name(MINILM): [f"--model={MINILM}"],
    f"the reranker {short_name(RERANKER)}": [f"--reranker={RERANKER}"],
    short_name(MULTILINGUAL): [f"--model={MULTILINGUAL}"],
    "the same with that reranker": [f"--model={MULTILINGUAL}", f"--reranker={RERANKER}"],
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="path of snipdb")
    parser.add_argument("--quota", type=float, help="time an import instead, with so many CPUs for each process")
    args = parser.parse_args()
    if args.quota:
        print_import_times(args.program, args.quota)
        return
    rows = []
    for name, flags in FLAGS.items():
        with serve(args.program, *flags) as node:
            node.store("notes", [{"id": "diet", "content": "Ana is a vegetarian."}])
            wait_until("the node is idle", node.is_idle)
            peak = node.memory_mib("VmHWM") - node.memory_mib("RssFile")
            rows.append([name, f"{peak:.0f}", f"{node.memory_mib():.0f}"])
    print_table(["MiB", "peak", "afterwards"], rows)


if __name__ == "__main__":
    main()
