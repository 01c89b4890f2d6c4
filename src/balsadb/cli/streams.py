"""Makes sure that the standard streams are open.

A process supervisor may close them. The next file opened would then get descriptor 0, 1 or 2. Log lines could
end up in that file, or a library could abort the process when asked to close it.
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
        # File names may be invalid UTF-8, and the terminal's encoding may lack some characters.
        sys.stdout.reconfigure(errors="backslashreplace")
