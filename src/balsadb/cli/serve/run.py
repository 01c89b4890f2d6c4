"""Runs `balsadb serve`, with a configuration merged from flags, environment variables and a file."""

from __future__ import annotations

import os
import signal
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from balsadb.daemon.event_log import event_log
from balsadb.errors import BalsaError, UsageError
from balsadb.server.runtime.failure import EXIT_FAULT
from balsadb.storage.directory.service import shard_path, shards_with_data
from balsadb.testing import EXIT_WITH_STDIN
from balsadb.util.exit_status import WRONG_USAGE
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

    # Make all files, including RocksDB's, accessible only to this user.
    os.umask(0o077)

    if os.environ.get(EXIT_WITH_STDIN):
        threading.Thread(target=_leave_with_parent, name="parent watch", daemon=True).start()
    event_log.begin(0 if config.shards else config.id, config.log_format)
    for name in shards_with_data(config.data_dir):
        if name not in config.shards:
            event_log.caution(
                f"{shard_path(config.data_dir, name)} belongs to a node that this service does not run, "
                f"so its shard may lack a member; add {name} to --shards, or move the directory away"
            )
    with logged_failures():
        if config.shards:
            from balsadb.service.supervisor import supervise

            raise SystemExit(supervise(config))

        from balsadb.server.process import run

        run(config)


@contextmanager
def logged_failures() -> Iterator[None]:
    """Turn the error that stops a server into a line of its log and an exit status."""
    try:
        yield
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
