"""One node of a service. Its only argument is its shard's name.

Standard input is a pipe from the service. It brings the node's settings, and closes when the service dies.
Standard output takes the messages that a node without a service sends to systemd.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import threading

import msgspec

from balsadb.cli.failing import sentences
from balsadb.cli.serve.run import logged_failures
from balsadb.daemon import systemd
from balsadb.daemon.event_log import event_log
from balsadb.server.config import ServeConfig
from balsadb.service.child import HELD_SIGNALS
from balsadb.util.exit_status import FAILED


def _main() -> None:
    for number in HELD_SIGNALS:
        signal.signal(number, signal.SIG_IGN)  # until the node installs its handlers
    signal.pthread_sigmask(signal.SIG_UNBLOCK, HELD_SIGNALS)
    line = sys.stdin.buffer.readline()
    if not line:
        raise SystemExit(FAILED)
    config = msgspec.convert(json.loads(line), ServeConfig, str_keys=True)
    threading.Thread(target=_die_with_service, name="service watch", daemon=True).start()
    systemd.redirect(sys.stdout.fileno())
    event_log.shard = sys.argv[1]
    event_log.begin(config.id, config.log_format)

    from balsadb.server.process import run

    with logged_failures():
        run(config)


def _die_with_service() -> None:
    """Exit without draining, so that the next service finds the ports and the directory free."""
    os.read(0, 1)
    os._exit(FAILED)


if __name__ == "__main__":
    with sentences():
        _main()
