"""Makes sure that the standard streams are open.

A supervisor may close them. The next file opened would then get one of their descriptors, and log lines would
go into that file; or a library would abort the process when asked to close a standard stream.
"""

from __future__ import annotations

import os
import sys
from io import TextIOWrapper


def open_standard_streams() -> None:
    """Replace closed streams with the null device, and escape characters that can't be encoded."""
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        try:
            os.fstat(number)
        except OSError:
            opened = os.open(os.devnull, os.O_RDWR)
            assert opened == number, "the lowest free number is taken"
            os.set_inheritable(opened, True)
            setattr(sys, name, open(opened, "w" if number else "r", closefd=False))  # noqa: SIM115
    if isinstance(sys.stdout, TextIOWrapper):
        # A file's name need not be text, and not every terminal knows every character.
        sys.stdout.reconfigure(errors="backslashreplace")
