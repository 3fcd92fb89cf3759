"""Writes generated.json: what the transformers library computes for the tiny models of package berttest.

pip install torch "transformers>=5" && python generated.py
"""

import base64
import json
import os
import subprocess
import tempfile
from pathlib import Path

import torch
from tokenizers import Encoding, Tokenizer
from transformers import AutoModel, AutoModelForSequenceClassification

MAX_TOKENS = 700  # berttest.LongPositions


def ids(encoding: Encoding) -> torch.Tensor:
    return torch.tensor([encoding.ids])


def packed(vector: torch.Tensor) -> str:
    return base64.b64encode(vector.numpy().astype("<f4").tobytes()).decode()


@torch.no_grad()
def results(folder: Path, texts: list[str]) -> dict[str, object]:
    tokenizer = Tokenizer.from_file(str(folder / "tokenizer.json"))
    tokenizer.enable_truncation(MAX_TOKENS)
    if folder.name.endswith("-reranker"):
        model = AutoModelForSequenceClassification.from_pretrained(folder)
        return {"logits": [round(model(ids(tokenizer.encode("why", text))).logits.item(), 6) for text in texts]}
    model = AutoModel.from_pretrained(folder)
    states = [model(ids(tokenizer.encode(text))).last_hidden_state[0] for text in texts]
    return {"mean": [packed(one.mean(0)) for one in states], "cls": [packed(one[0]) for one in states]}


def main() -> None:
    with tempfile.TemporaryDirectory() as models:
        command = ["go", "test", "-tags", "generator", "-count", "1", "-run", "TestWriteGeneratedModels"]
        package = Path(__file__).resolve().parent.parent
        subprocess.run(command, cwd=package, env=os.environ | {"BERT_GENERATED": models}, check=True)
        texts = json.loads(Path(models, "texts.json").read_text())
        reference = {one.name: results(one, texts) for one in sorted(Path(models).iterdir()) if one.is_dir()}
    Path(__file__).with_suffix(".json").write_text(json.dumps(reference, indent=1) + "\n")


if __name__ == "__main__":
    main()
