"""The options of the `cjson` library."""

from __future__ import annotations

from balsadb.lua.runtime.values import FALSE, TRUE, Value


class Settings:
    """The `cjson` options that a script can change, for its own run only."""

    def __init__(self) -> None:
        self.converts_sparse: Value = FALSE
        self.sparse_ratio = 2
        self.sparse_safe = 10
        self.encode_depth = 1_000
        self.decode_depth = 1_000
        self.digits = 14
        self.keeps_buffer: Value = TRUE
        self.encodes_invalid: Value = FALSE
        self.decodes_invalid: Value = TRUE
