"""Real embeddings: all-MiniLM-L6-v2 over the glosses of Princeton's WordNet (Debian's wordnet-base).

The model comes from Hugging Face. The vectors are computed once, which takes minutes, and kept in build/.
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
_BATCH = 128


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
    from tokenizers import Padding, Tokenizer

    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json")).compile()
    options = onnxruntime.SessionOptions()
    options.add_session_config_entry("session.intra_op.allow_spinning", "0")
    model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)
    lengths = [len(one.ids) for one in tokenizer.encode_batch(texts, padding=None)]
    order, vectors = np.argsort(lengths), np.zeros((len(texts), 384), np.float32)
    for start in range(0, len(texts), _BATCH):
        some = order[start : start + _BATCH]
        tokens = tokenizer.encode_batch([texts[at] for at in some], padding=Padding())
        ids, mask = np.array([one.ids for one in tokens]), np.array([one.attention_mask for one in tokens])
        states = model.run(None, {"input_ids": ids, "attention_mask": mask, "token_type_ids": 0 * ids})[0]
        vectors[some] = (states * mask[:, :, None]).sum(axis=1)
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
