"""Prints how many texts a model embeds in a second of CPU time: in package bert, and in sentence-transformers.

pip install sentence-transformers && python speed_torch.py MODEL TEXTS

TEXTS is a file with one text a line. Both sides tokenize, and use one thread. PyTorch computes in float32. They take
turns, and each figure is the median of the rounds.
"""

import os
import re
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path

import torch
from sentence_transformers import SentenceTransformer

ROUNDS = 3
KERNELS = {"AVX512": "(AVX-512|VNNI|AMX)", "AVX2": "AVX2"}


def torch_speed(model: SentenceTransformer, texts: list[str], batch: int) -> float:
    start = time.process_time()
    model.encode(texts, batch_size=batch)
    return len(texts) / (time.process_time() - start)


def own_speeds(model: str, path: Path) -> list[tuple[str, str]]:
    kernel = KERNELS.get(torch.backends.cpu.get_cpu_capability(), ".")
    command = ["go", "test", "-run", "^$", "-bench", f"Embed/{kernel}", "-benchtime", "1x", "-cpu", "1"]
    environment = os.environ | {"BERT_MODEL": model, "BERT_TEXTS": str(path.resolve())}
    output = subprocess.check_output(command, cwd=Path(__file__).resolve().parent.parent, env=environment, text=True)
    return re.findall(r"BenchmarkEmbed/(\S+)\s.*\s([\d.]+) texts/cpu-s", output)


def main() -> None:
    os.environ["TOKENIZERS_PARALLELISM"] = "false"
    torch.set_num_threads(1)
    name, path = sys.argv[1], Path(sys.argv[2])
    texts = path.read_text().splitlines()
    model = SentenceTransformer(name, device="cpu", model_kwargs={"dtype": torch.float32})
    model.encode("The first call takes longer.")
    speeds: dict[str, list[float]] = defaultdict(list)
    for _ in range(ROUNDS):
        for kind, speed in own_speeds(name, path):
            speeds["snipdb " + kind].append(float(speed))
        for kind, batch in {"single": 1, "batch": 8}.items():
            speeds[f"PyTorch {torch.__version__}/{kind}"].append(torch_speed(model, texts, batch))
    for kind, rounds in sorted(speeds.items()):
        print(f"{kind:40} {statistics.median(rounds):7.3g}   ({min(rounds):.3g} to {max(rounds):.3g})")


if __name__ == "__main__":
    main()
