"""The file of a Unix socket on which a node listens."""

from __future__ import annotations

import contextlib
import errno
import os
import socket
import stat


class UnixSocket:
    """A bound socket that does not listen yet, and its file."""

    def __init__(self, path: str, mode: int) -> None:
        """Create the file with the permissions `mode`, replacing one that a killed process left behind.

        Raises OSError.
        """
        _remove_stale(path)
        self._path = path
        self.socket = socket.socket(socket.AF_UNIX)
        try:
            self.socket.bind(path)
            # Nobody can connect before `listen`, so the permissions of the umask are never in effect.
            os.chmod(path, mode)
            self._file = os.stat(path)
        except OSError:
            self.socket.close()
            raise

    def remove(self) -> None:
        """Remove the file, unless another process has put its own there."""
        with contextlib.suppress(OSError):
            if os.path.samestat(os.lstat(self._path), self._file):
                os.unlink(self._path)


def _remove_stale(path: str) -> None:
    """Remove a socket file on which no process listens. Raises OSError if anything else is at `path`."""
    try:
        found = os.lstat(path)
    except FileNotFoundError:
        return
    if not stat.S_ISSOCK(found.st_mode):
        raise OSError(errno.EEXIST, "something that is no socket has this name")
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)  # a full listen backlog would block the attempt
        result = probe.connect_ex(path)
    if result in (0, errno.EAGAIN):
        raise OSError(errno.EADDRINUSE, "another process listens there")
    if result != errno.ECONNREFUSED:
        raise OSError(result, os.strerror(result))
    os.unlink(path)
