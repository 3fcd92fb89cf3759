"""Writes reference.json: what sentence-transformers computes for ordinary and for odd texts.

pip install sentence-transformers model2vec && python reference.py [architectures]

With the argument it writes architectures.json, for the models that are not BERT.
"""

import base64
import hashlib
import json
import sys
import zlib
from pathlib import Path

import numpy as np
import torch
from huggingface_hub import hf_hub_download
from model2vec import StaticModel
from sentence_transformers import CrossEncoder, SentenceTransformer

ENCODERS = [
    "sentence-transformers/all-MiniLM-L6-v2",
    "intfloat/e5-small-v2",
    "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2",
    "minishlab/potion-base-8M",
]
CROSS_ENCODERS = ["cross-encoder/ms-marco-MiniLM-L6-v2"]
OTHER_ENCODERS = [
    "sentence-transformers/all-mpnet-base-v2",
    "ibm-granite/granite-embedding-107m-multilingual",
    "ibm-granite/granite-embedding-small-english-r2",
    "answerdotai/ModernBERT-base",
]
OTHER_CROSS_ENCODERS = ["cross-encoder/mmarco-mMiniLMv2-L12-H384-v1", "cross-encoder/stsb-distilroberta-base"]

# Each text with the number of its repetitions.
TEXTS = [
    ("How many people live in Berlin?", 1),
    ("Berlin had a population of 3,520,031 registered inhabitants in an area of 891.82 square kilometers.", 1),
    ("", 1),
    (" \t\n ", 1),
    ("tab\tno-break\u00a0space joi\u200dner soft\u00adhyphen \ufeffmark\r\nline\u2028end\u0085next\u3000wide", 1),
    ("nul\x00 bell\x07 escape\x1b[0m \ufffd private\ue000 unassigned\u0378", 1),
    ("Crème BRÛLÉE, cre\u0300me, Straße, İstanbul ırmak, ΟΔΥΣΣΕΥΣ, Tiếng Việt, Ǆ", 1),
    ("\ufb01ne \uff37\uff49\uff44\uff45 ½ x² ™ ㍿ \uff76\uff9e \U0001d401\U0001d428\U0001d425\U0001d41d …", 1),
    ("東京は日本の首都です。北京烤鸭很好吃 \U00020bb7 한국어 문장입니다", 1),
    ("Привет, мир! مَرْحَبًا بالعالم שָׁלוֹם नमस्ते दुनिया สวัสดีครับ", 1),
    ("👩\u200d👩\u200d👧 👍🏽 🇩🇪 ❤\ufe0f 🫠🫠 ok", 1),
    ("a [SEP] b[CLS][MASK] [sep] <s> c</s>  <mask> <unk> ##ing ▁x▁▁y", 1),
    ("func (s *Server) Close() error { return s.l.Close() } // https://example.com/a?b=c&d=$1^`~|", 1),
    ("z" + "\u0301\u0316" * 40 + "algo " + "a" * 100 + " " + "b" * 101, 1),
    ("A long text is truncated at the model's limit. ", 60),
    ("没有空格的长句子", 90),
]
OTHER_TEXTS = [
    ("  I'll say it's 'S ok'd?!'t\n\n\tif x:\n" + " " * 30 + "y = 1234567 ", 1),
    ("<pad> a <pad><pad> [PAD] b |||EMAIL_ADDRESS||| <|endoftext|>", 1),
]


def encoder(name: str, texts: list[str]) -> dict[str, object]:
    weights = Path(hf_hub_download(name, "model.safetensors")).read_bytes()
    if name.startswith("minishlab/"):
        static = StaticModel.from_pretrained(name)
        limit, vectors = static.max_length, static.encode(texts)
        ids = static.tokenize(texts)
    else:
        model = SentenceTransformer(name, device="cpu", model_kwargs={"dtype": torch.float32})
        limit, vectors = model.max_seq_length, model.encode(texts, batch_size=1)
        inputs = texts if name in OTHER_ENCODERS else [text.strip() for text in texts]
        ids = model.tokenizer(inputs, truncation=True, max_length=limit)["input_ids"]
    return {
        "fingerprint": hashlib.sha256(weights).hexdigest()[:16],
        "max_tokens": limit,
        "tokens": [zlib.crc32(np.array(one, "<i4").tobytes()) for one in ids],
        "vectors": [base64.b64encode(v.astype("<f2").tobytes()).decode() for v in vectors],
    }


def cross_encoder(name: str, texts: list[str]) -> dict[str, object]:
    pairs = list(zip(texts, texts[1:], strict=False))
    logits = CrossEncoder(name, device="cpu").predict(pairs, batch_size=1, activation_fn=torch.nn.Identity())
    return {"logits": [round(float(logit), 5) for logit in logits]}


def write(file: str, repeated: list[tuple[str, int]], encoders: list[str], cross_encoders: list[str]) -> None:
    texts = [text * times for text, times in repeated]
    reference = {
        "texts": [{"text": text, "times": times} for text, times in repeated],
        "encoders": {name: encoder(name, texts) for name in encoders},
        "cross_encoders": {name: cross_encoder(name, texts) for name in cross_encoders},
    }
    Path(__file__).with_name(file).write_text(json.dumps(reference, indent=1) + "\n")


def main() -> None:
    if sys.argv[1:] == ["architectures"]:
        write("architectures.json", TEXTS + OTHER_TEXTS, OTHER_ENCODERS, OTHER_CROSS_ENCODERS)
    else:
        write("reference.json", TEXTS, ENCODERS, CROSS_ENCODERS)


if __name__ == "__main__":
    main()
