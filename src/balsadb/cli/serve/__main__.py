"""Starts a server without loading the command-line parser.

`python -m balsadb.cli.serve --config FILE.toml` is like `balsadb serve --config FILE.toml`, but takes no
other flags or their environment variables. That saves a third of the startup time, which matters for local
clusters.
"""

from __future__ import annotations

import sys

from balsadb.cli.failing import sentences
from balsadb.cli.serve.run import serve
from balsadb.cli.streams import open_standard_streams

if __name__ == "__main__":
    open_standard_streams()
    with sentences():
        _, _, file = sys.argv  # --config FILE.toml
        serve({}, file)
