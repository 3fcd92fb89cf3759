"""Writes pytorch_model.bin: a few tensors in PyTorch's format, each of which counts up from 0.

pip install torch && python pytorch.py
"""

from pathlib import Path

import torch


def main() -> None:
    weights = torch.nn.Sequential(torch.nn.Identity()).state_dict()  # with the metadata of a model
    weights["roberta.matrix"] = torch.arange(6.0).reshape(2, 3)
    weights["view"] = torch.arange(-2.0, 5.0)[2:6]
    weights["tied"] = weights["roberta.matrix"]
    weights["half"] = torch.arange(300.0).half().reshape(1, 300)
    weights["bfloat"] = torch.arange(3.0).bfloat16()
    weights["position_ids"] = torch.arange(4).expand(2, -1)
    torch.save(weights, Path(__file__).with_name("pytorch_model.bin"))


if __name__ == "__main__":
    main()
