"""make bench-models QUOTA=0.3: how soon an import is searchable by meaning, if each process has a CPU quota."""

import os
import re
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median

from node import MINILM, Node, serve
from report import print_table

MANUAL = Path(__file__).parents[5] / "deploy" / "manual"
PASSAGES = 480
WORDS = 100  # in a passage
SEARCH_PAUSE = 0.47  # seconds; no multiple of the quota's period, so that searches meet all its phases
IDLE_SEARCHES = 20
PERIOD = 100_000  # microseconds, as in Docker and Kubernetes


def passages() -> list[str]:
    text = " ".join(page.read_text() for page in sorted(MANUAL.glob("*.md")))
    words = re.findall(r"(?<!\S)[A-Za-z][a-z]*[.,]?(?!\S)", text)
    step = (len(words) - WORDS) // PASSAGES  # The passages overlap, because the pages have too few words.
    return [" ".join(words[i * step : i * step + WORDS]) for i in range(PASSAGES)]


@contextmanager
def limited(cpus: float) -> Iterator[list[str]]:
    """Yield the beginning of a command line that runs the rest in a new cgroup with a CPU quota.

    The group has a high weight, so that it gets its quota on a busy machine too.
    """
    root = Path("/sys/fs/cgroup")
    quota = round(cpus * PERIOD)
    settings = {"cpu.max": f"{quota} {PERIOD}", "cpu.weight": "2000"}
    if (root / "cpu").is_dir():  # version 1
        root /= "cpu"
        settings = {"cpu.cfs_period_us": str(PERIOD), "cpu.cfs_quota_us": str(quota), "cpu.shares": "20480"}
    group = root / f"snipdb-bench-{uuid.uuid4()}"
    group.mkdir()
    try:
        for setting, value in settings.items():
            (group / setting).write_text(value)
        yield ["/bin/sh", "-c", 'echo $$ > "$0" && exec "$@"', str(group / "cgroup.procs")]
    finally:
        group.rmdir()


def search_ms(node: Node) -> float:
    """Pause, and then time a search with a question that the model hasn't seen."""
    time.sleep(SEARCH_PAUSE)
    began = time.monotonic()
    node.search("notes", {"text": f"What does Ana eat on day {time.monotonic_ns() // 10**8 % 10**5}?"})
    return (time.monotonic() - began) * 1000


def measure_snipdb(program: str, count: int, cpus: float) -> list[str]:
    """Import into the leader of so many nodes, and meanwhile search on the last of them."""
    with ExitStack() as stack:
        nodes: list[Node] = []
        for number in range(count):
            flags = [f"--model={MINILM}", f"--node-id=n{number}", *(f"--join={first.url}" for first in nodes[:1])]
            nodes.append(stack.enter_context(serve(program, *flags, launcher=stack.enter_context(limited(cpus)))))
        nodes[0].store("notes", [{"id": "diet", "content": "Ana is a vegetarian."}])
        searched = stack.enter_context(nodes[-1].another_connection())
        idle = [search_ms(searched) for _ in range(IDLE_SEARCHES)]

        def store() -> float:
            began = time.monotonic()
            nodes[0].store("import", [{"id": str(i), "content": text} for i, text in enumerate(passages())])
            return time.monotonic() - began

        stored = stack.enter_context(ThreadPoolExecutor(1)).submit(store)
        busy = [search_ms(searched)]
        while not stored.done():
            busy.append(search_ms(searched))
        return [f"{stored.result():.1f}", f"{median(idle):.1f}", f"{median(busy):.1f}"]


def measure_chroma(cpus: float) -> list[str]:
    """Run add_to_chroma in another process, without the user's settings for Chroma and without telemetry."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("CHROMA_")}
    environment |= {"ANONYMIZED_TELEMETRY": "False", "ORT_DISABLE_TELEMETRY": "1", "HF_HUB_DISABLE_TELEMETRY": "1"}
    with limited(cpus) as launcher:
        seconds = subprocess.check_output([*launcher, sys.executable, "-B", __file__], env=environment)  # noqa: S603
    return [f"{float(seconds):.1f}", "", ""]


def add_to_chroma() -> float:
    """Return the seconds that Chroma takes to add the passages. Its default embedder runs in the caller's process."""
    # Only this process needs these libraries, which the table of memory doesn't install.
    import chromadb  # noqa: PLC0415
    from chromadb.utils.embedding_functions import ONNXMiniLM_L6_V2  # noqa: PLC0415
    from huggingface_hub import hf_hub_download  # noqa: PLC0415

    with tempfile.TemporaryDirectory(prefix="snipdb-bench-") as folder:
        # Chroma downloads nothing if it finds all these files. They come from the same hub as snipdb's model.
        ONNXMiniLM_L6_V2.DOWNLOAD_PATH = Path(folder)
        Path(folder, "onnx").mkdir()
        tokenizer = ["special_tokens_map.json", "tokenizer_config.json", "tokenizer.json", "vocab.txt"]
        for name in ["onnx/model.onnx", "config.json", *tokenizer]:
            Path(folder, "onnx", Path(name).name).symlink_to(hf_hub_download("Xenova/all-MiniLM-L6-v2", name))
        collection = chromadb.PersistentClient(f"{folder}/data").create_collection("import")
        collection.add(ids=["diet"], documents=["Ana is a vegetarian."])
        began = time.monotonic()
        collection.add(ids=[str(i) for i in range(PASSAGES)], documents=passages())
        return time.monotonic() - began


def print_import_times(program: str, cpus: float) -> None:
    rows = [
        ["snipdb, one node", *measure_snipdb(program, 1, cpus)],
        ["snipdb, three nodes", *measure_snipdb(program, 3, cpus)],
        ["Chroma", *measure_chroma(cpus)],
    ]
    print_table([f"{PASSAGES} passages", "seconds until searchable", "a search before, ms", "meanwhile"], rows)


if __name__ == "__main__":
    print(add_to_chroma())
