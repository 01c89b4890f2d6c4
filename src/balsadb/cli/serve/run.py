"""Runs `balsadb serve`, with a configuration merged from flags, environment variables and a file."""

from __future__ import annotations

import os
import signal
import threading
import time
from collections.abc import Mapping

from balsadb.cli.failing import WRONG_USAGE
from balsadb.errors import BalsaError, UsageError
from balsadb.testing import EXIT_WITH_STDIN
from balsadb.util.password_file import PASSWORD_VARIABLE

DRAIN_SECONDS = 10.0
"""How long a server may take to shut down gracefully after its parent process has died."""


def serve(settings: Mapping[str, object], config_file: str | None) -> None:
    """Run a server until SIGTERM or SIGINT. Values in `settings` other than None override `config_file`."""
    from balsadb.cli.alone import complete
    from balsadb.server.config import make_config, read_config_file

    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # ignore SIGHUP until the server installs its reload handler
    from_file = read_config_file(config_file) if config_file else {}
    given = {name: value for name, value in settings.items() if value not in (None, [])}
    given["is_password_in_environment"] = bool(os.environ.get(PASSWORD_VARIABLE))
    config = make_config(complete({**from_file, **given}))

    from balsadb.server.process import run
    from balsadb.server.runtime.failure import EXIT_FAULT
    from balsadb.server.telemetry.event_log import event_log

    # Make all files, including RocksDB's, accessible only to this user.
    os.umask(0o077)

    if os.environ.get(EXIT_WITH_STDIN):
        threading.Thread(target=_leave_with_parent, name="parent watch", daemon=True).start()
    event_log.begin(config.id, config.log_format)
    try:
        run(config)
    except BalsaError as error:
        status = WRONG_USAGE if isinstance(error, UsageError) else EXIT_FAULT
        event_log.say("stopped", "error", status=status, message=str(error))
        raise SystemExit(status) from None


def _leave_with_parent() -> None:
    """Shut the server down when standard input, a pipe from the parent process, is closed."""
    while os.read(0, 1024):
        pass
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(DRAIN_SECONDS)
    os._exit(1)
