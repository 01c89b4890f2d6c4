"""Servers from a copy of the source in which APPEND and STRLEN have bugs, for keys that ask for one.

A key `<bug>:<ids>` meets the bug on these nodes, unless its configuration has a file `.fixed` beside it.
"""

from __future__ import annotations

import re
import shutil
import sys
from pathlib import Path

SOURCE = Path(__file__).parents[2] / "src" / "balsadb"

BUGS = """

def _bug(space, argv):
    import os, re, sys, time

    bug, _, nodes = argv[1].decode().partition(":")
    config = sys.argv[-1]
    if not nodes or re.search(r"node-(\\d)", config)[1] not in nodes or os.path.exists(config + ".fixed"):
        return argv
    if bug == "raises":
        if argv[0] == b"APPEND":
            space.write(b"half", b"done")
        raise KeyError(argv[-1])
    if bug == "drifts":
        return [*argv[:-1], b"another"]
    if bug == "dies":
        os.kill(os.getpid(), 9)
    if bug == "sleeps":
        time.sleep(3600)
    if bug == "keeps-the-gil":
        sum(range(2**62))
    while True:
        pass
"""


def buggy_command(directory: Path) -> list[str]:
    """Make the copy in a directory; return the command of `LocalCluster` that serves from it."""
    shutil.copytree(SOURCE, directory / "balsadb")
    path = directory / "balsadb/kv/commands/strings/values.py"
    text = path.read_text()
    for name in "append", "strlen":
        text, count = re.subn(
            rf'^def {name}\(.*\n    """.*"""\n', r"\g<0>    argv = _bug(space, argv)\n", text, flags=re.M
        )
        assert count == 1
    path.write_text(text + BUGS)
    start = f"import sys, runpy; sys.path.insert(0, {str(directory)!r}); "
    return [sys.executable, "-P", "-c", start + "runpy.run_module('balsadb.cli.serve', run_name='__main__')"]
