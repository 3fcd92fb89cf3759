"""The runtimes that speed.py compares with package bert, each with a model's floats and with 8-bit integers."""

# ruff: noqa: E402

import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

# The libraries read these settings when they are imported. OpenVINO and NNCF send no telemetry if they can't import
# its package.
sys.modules["openvino_telemetry"] = None  # type: ignore[assignment]
os.environ["ORT_DISABLE_TELEMETRY"] = "1"
os.environ["HF_HUB_DISABLE_TELEMETRY"] = "1"
os.environ["TOKENIZERS_PARALLELISM"] = "false"
os.environ["OPENBLAS_NUM_THREADS"] = "1"

import nncf
import numpy as np
import onnx
import onnxruntime
import openvino
from huggingface_hub import hf_hub_download
from numpy.typing import NDArray
from onnxruntime.quantization import quantize_dynamic
from onnxruntime.transformers.optimizer import optimize_model
from safetensors.numpy import load_file
from tokenizers import Tokenizer

Array = NDArray[Any]
Inputs = dict[str, Array]
# A runtime returns the last hidden states of a batch.
Runtime = Callable[[Inputs], Array]

GRAPH = "Xenova/all-MiniLM-L6-v2"
HEADS = 12
HIDDEN = 384


class Model:
    """A model with the layers of all-MiniLM-L6-v2. With a query, it is a reranker."""

    def __init__(self, name: str, max_tokens: int, query: str = "") -> None:
        self.name = name
        self.query = query
        tensors = load_file(hf_hub_download(name, "model.safetensors"))
        self.weights = {key.removeprefix("bert."): tensor for key, tensor in tensors.items()}
        self.tokenizer = Tokenizer.from_file(hf_hub_download(name, "tokenizer.json"))
        self.tokenizer.enable_truncation(max_tokens)
        self.tokenizer.enable_padding()

    def write_onnx(self, path: Path) -> None:
        """Put the weights into the published graph of all-MiniLM-L6-v2, so that no export with PyTorch is needed."""
        model = onnx.load(hf_hub_download(GRAPH, "onnx/model.onnx"))
        # The export has transposed the matrices, and has kept their names only in the nodes that use them.
        matrices = {
            node.input[1]: node.name.removeprefix("/").replace("/MatMul", "/weight").replace("/", ".")
            for node in model.graph.node
            if node.op_type == "MatMul"
        }
        for tensor in model.graph.initializer:
            values = self.weights[matrices[tensor.name]].T if tensor.name in matrices else self.weights[tensor.name]
            tensor.CopyFrom(onnx.numpy_helper.from_array(np.ascontiguousarray(values), tensor.name))
        onnx.save(model, path)

    def tokenize(self, texts: list[str]) -> Inputs:
        encoded = self.tokenizer.encode_batch([(self.query, text) if self.query else text for text in texts])
        fields = {"input_ids": "ids", "attention_mask": "attention_mask", "token_type_ids": "type_ids"}
        return {name: np.array([getattr(one, field) for one in encoded]) for name, field in fields.items()}

    def pool(self, inputs: Inputs, states: Array) -> Array:
        """Return a row for each text: its logit, or its vector without normalization."""
        if self.query:
            return self._linear("classifier", np.tanh(self._linear("pooler.dense", states[:, 0])))
        return np.asarray(inputs["attention_mask"].astype(np.float32)[:, None] @ states)[:, 0]

    def _linear(self, layer: str, x: Array) -> Array:
        return np.asarray(x @ self.weights[layer + ".weight"].T + self.weights[layer + ".bias"])


class Peer:
    batches = (1, 8, 32)

    def __init__(self, name: str, model: Model, runtime: Runtime) -> None:
        self.name = name
        self.model = model
        self.runtime = runtime

    def run(self, texts: list[str], batch: int) -> tuple[float, Array]:
        """Return the texts per second of CPU time, and a row of results for each text."""
        # Sort as sentence-transformers does, so that batches need little padding.
        order = np.argsort([len(text) for text in texts])
        rows = []
        start = time.process_time()
        for first in range(0, len(texts), batch):
            inputs = self.model.tokenize([texts[i] for i in order[first : first + batch]])
            rows.append(self.model.pool(inputs, self.runtime(inputs)))
        return len(texts) / (time.process_time() - start), np.concatenate(rows)[np.argsort(order)]


def onnx_runtime(path: Path) -> Runtime:
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(path, options)
    return lambda inputs: session.run(None, inputs)[0]


def quantize_for_onnx_runtime(floats: Path) -> Path:
    fused = optimize_model(str(floats), "bert", num_heads=HEADS, hidden_size=HIDDEN, opt_level=0).model
    if all(opset.domain != "com.microsoft" for opset in fused.opset_import):
        fused.opset_import.add(domain="com.microsoft", version=1)
    path = floats.with_suffix(".int8.onnx")
    # On x86-64 without VNNI, sums of 8-bit products saturate. ONNX Runtime advises 7-bit weights there.
    flags = Path("/proc/cpuinfo").read_text()
    quantize_dynamic(
        fused,
        path,
        op_types_to_quantize=["MatMul", "Attention"],
        per_channel=True,
        reduce_range="avx2" in flags and "vnni" not in flags,
        extra_options={"DefaultTensorType": onnx.TensorProto.FLOAT},
    )
    return path


def open_vino(network: openvino.Model) -> tuple[Runtime, str]:
    """Also return the type that OpenVINO chooses for floats on this CPU, which is bf16 with AMX."""
    settings = {"INFERENCE_NUM_THREADS": 1, "NUM_STREAMS": 1, "ENABLE_CPU_PINNING": False}
    compiled = openvino.Core().compile_model(network, "CPU", settings)
    request = compiled.create_infer_request()
    precision = compiled.get_property("INFERENCE_PRECISION_HINT").get_type_name()
    return lambda inputs: request.infer(inputs, share_inputs=True, share_outputs=True)[0], precision


def load_peers(model: Model, calibration: list[str], folder: Path) -> list[Peer]:
    """Return all peers. The first computes in float32, and is the reference for the results of all others."""
    path = folder / "model.onnx"
    model.write_onnx(path)
    core = openvino.Core()
    samples = nncf.Dataset([model.tokenize([text]) for text in calibration])
    quantized = nncf.quantize(
        core.read_model(path), samples, model_type=nncf.ModelType.TRANSFORMER, subset_size=len(calibration)
    )
    floats, precision = open_vino(core.read_model(path))
    integers, _ = open_vino(quantized)
    ort = f"ONNX Runtime {onnxruntime.__version__}"
    vino = f"OpenVINO {openvino.__version__.partition('-')[0]}"
    return [
        Peer(f"{ort}, f32", model, onnx_runtime(path)),
        Peer(f"{ort}, 8 bits", model, onnx_runtime(quantize_for_onnx_runtime(path))),
        Peer(f"{vino}, {precision}", model, floats),
        Peer(f"{vino}, 8 bits", model, integers),
    ]
