"""Real embeddings: all-MiniLM-L6-v2 over the glosses of Princeton's WordNet (Debian's wordnet-base).

The quantized model comes from Hugging Face, and reads the first 16 tokens of each gloss. The vectors are
computed once, which takes minutes, and kept in build/.
"""

from __future__ import annotations

import random
from pathlib import Path
from typing import Any

import numpy as np

from harness import BenchError, say

MODEL = "Xenova/all-MiniLM-L6-v2"
WORDNET = Path("/usr/share/wordnet")
KEPT = Path(__file__).parents[1] / "build/embeddings.npy"
REAL = 100_200
_BATCH = 32
_TOKENS = 16


def glosses() -> list[str]:
    """Return distinct definitions, without their examples, in a fixed random order."""
    lines = [line for path in sorted(WORDNET.glob("data.*")) for line in path.read_text().splitlines()]
    found = sorted({line.partition("| ")[2].partition('; "')[0].strip() for line in lines} - {""})
    if len(found) < REAL:
        raise BenchError("WordNet is not installed; it comes with Debian's package wordnet-base")
    return random.Random(1).sample(found, REAL)


def embed(texts: list[str]) -> Any:
    """Return a vector of length 1 for each text."""
    import onnxruntime
    from huggingface_hub import hf_hub_download
    from tokenizers import Tokenizer

    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json")).compile()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model_quantized.onnx"), options)
    tokens = [list(one.ids) for one in tokenizer.encode_batch(texts, padding=None)]
    tokens = [[*ids[:-1][: _TOKENS - 1], ids[-1]] for ids in tokens]
    vectors = np.zeros((len(texts), 384), np.float32)
    for length in range(_TOKENS + 1):
        places = [at for at, ids in enumerate(tokens) if len(ids) == length]
        for start in range(0, len(places), _BATCH):
            some = places[start : start + _BATCH]
            ids = np.array([tokens[at] for at in some])
            inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": 0 * ids}
            vectors[some] = model.run(None, inputs)[0].sum(axis=1)
    return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


def embeddings(count: int, queries: int) -> tuple[Any, Any]:
    """Return vectors to store, and others to search with. Beyond the real ones come blends of two."""
    if not KEPT.exists():
        say(f"computing {REAL:,} embeddings")
        KEPT.parent.mkdir(exist_ok=True)
        np.save(KEPT, embed(glosses()))
    every, rng = np.load(KEPT), np.random.default_rng(1)
    real = every[queries:][:count]
    blends = real[rng.integers(len(real), size=count - len(real))]
    blends += real[rng.integers(len(real), size=len(blends))]
    return np.concatenate([real, blends / np.linalg.norm(blends, axis=1, keepdims=True)]), every[:queries]
