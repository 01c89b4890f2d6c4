"""What the programs here share: where the server is, and worker processes."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

from kit.workers import Worker

URL = os.environ.get("REDIS_URL", "redis://127.0.0.1:7001")
"""Of the server, perhaps with a database."""
CLUSTER_URL = os.environ.get("CLUSTER_URL", "")
"""The same server as a `balsadb://` URL; empty if it is a Redis or a proxy."""
SENTINELS = [
    (host, int(port)) for host, port in re.findall(r"([^,:]+):(\d+)", os.environ.get("SENTINELS", ""))
]
"""Where `killed/` asks for the master; empty: it has the URL."""
_FIRST = urlsplit(URL.partition(",")[0])
HOST, PORT = _FIRST.hostname or "127.0.0.1", _FIRST.port or 6379
DATABASE = int(_FIRST.path.strip("/") or 0)
CACHE_URL = URL if DATABASE else f"{URL}/1"
"""With a database other than 0, as Django's manual has it."""


def running(*module: str) -> Worker:
    """Start `python -m` with these words. It ends with a `with` block, and so do its children."""
    return Worker([sys.executable, "-m", *module])


def run_node(script: str, *packages: str) -> None:
    """Run a script of `node/` with the newest versions of some packages, which npm installs into build/."""
    here = Path(__file__).parent
    directory = here.parents[1] / "build/programs" / script
    subprocess.run(
        ["npm", "install", "--no-audit", "--no-fund", "--prefix", directory, *packages], check=True
    )
    environment = {**os.environ, "REDIS_URL": URL, "NODE_PATH": str(directory / "node_modules")}
    subprocess.run(["node", here / "node" / f"{script}.js"], env=environment, check=True, timeout=60)
