"""A server without the command line's parser.

`python -m balsadb.cli.serve --config FILE.toml` is `balsadb serve --config FILE.toml` without the parts that
read other flags and variables, which take a third of a server's start. Local clusters start many.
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
