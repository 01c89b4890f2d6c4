"""The pytest plugin that runs inside a suite: it chooses tests, records how they went, and checks the server.

It appends lines of JSON to SUITE_EVENTS: the chosen tests, then one line before and one after each test.
SUITE_CHOSEN may name a file with a JSON list of the only tests to run.
"""

import json
import os
import re
import socket
from pathlib import Path

import pytest

PORTS = [int(port) for port in os.environ["SUITE_NODE_PORTS"].split()]
EVENTS = os.environ["SUITE_EVENTS"]
CHOSEN = os.environ.get("SUITE_CHOSEN")
ANSWER_SECONDS = float(os.environ["SUITE_ANSWER_SECONDS"])
PROCESS = os.getpid()

_result = {}
_commands = None


def _record(**event):
    if os.getpid() == PROCESS:  # not in a child that a test has forked
        with open(EVENTS, "a") as file:
            print(json.dumps(event), file=file)


def _ask_server():
    """Return the first node's statistics or its refusal; nothing if any node hangs or has ended."""
    answers = [_ask_node(port) for port in PORTS]
    return answers[0] if all(answers) else b""


def _ask_node(port):
    try:
        with socket.create_connection(("127.0.0.1", port), ANSWER_SECONDS) as connection:
            connection.sendall(b"INFO stats\r\nQUIT\r\n")
            return b"".join(iter(lambda: connection.recv(65536), b""))
    except OSError:
        return b""


def _was_used(statistics):
    """Say whether the server has had other commands since the last question than that question's two."""
    global _commands
    found = re.search(rb"total_commands_processed:(\d+)", statistics)
    before, _commands = _commands, found and int(found[1])
    return before is None or _commands != before + 2


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    if CHOSEN:
        chosen = set(json.loads(Path(CHOSEN).read_text()))
        items[:] = [item for item in items if item.nodeid in chosen]


def pytest_collection_finish(session):
    if not session.testsfailed:
        _record(tests=[item.nodeid for item in session.items])
    _was_used(_ask_server())


def pytest_runtest_logstart(nodeid):
    _result.update(outcome="passed", message="")
    _record(begun=nodeid)


def pytest_runtest_logreport(report):
    if report.failed and _result["outcome"] != "failed":
        crash = getattr(report.longrepr, "reprcrash", None)
        _result.update(outcome="failed", message=crash.message if crash else str(report.longrepr))
    elif report.skipped and _result["outcome"] == "passed":
        reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else "expected to fail"
        _result.update(outcome="skipped", message=reason)


def pytest_runtest_logfinish(nodeid):
    statistics = _ask_server()
    if not statistics:
        _result.update(outcome="stopped", message="the server hangs or has ended")
    _record(ended=nodeid, used=_was_used(statistics), **_result)
    if not statistics:
        pytest.exit("the server does not answer")
