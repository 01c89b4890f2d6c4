"""Exactly-once sessions and their expiry (rules S1, S2, S6)."""

from mutants.catalogue.mutant import mutant, scripted

SESSIONS = (
    mutant(
        "sessions are not part of a checkpoint",
        "C1",
        40,
        ("kv.apply.stored:_Sessions.freeze", "checkpoint.sessions = ", ""),
        focus={"small_checkpoints": True, "nodes": 3, "crashes": 60.0},
    ),
    mutant(
        "a restart forgets the sessions",
        "C1",
        40,
        (
            "kv.apply.stored:load_sessions",
            "base.sessions(),",
            "(),",
        ),
        focus={"small_checkpoints": True, "nodes": 3, "crashes": 60.0},
    ),
    mutant(
        "a session is modified while a checkpoint holds it",
        "C1",
        60,
        ("kv.state.sessions:Sessions._touch", "session = session.copy()", "pass"),
        focus={"small_checkpoints": True, "nodes": 3, "crashes": 60.0},
    ),
    mutant(
        "a checkpoint does not know when the term began",
        "S6",
        40,
        ("kv.apply.stored:_Sessions.fields", "space.state.sessions.term_ms", "0"),
        focus={"small_checkpoints": True, "nodes": 3, "crashes": 60.0},
    ),
    mutant(
        "sessions expire by the local clock",
        "S6",
        20,
        (
            "replica.applying.executor:Executor._apply_commands",
            "entry.time_ms, payload, slots",
            "self._node.core.wall_ms, payload, slots",
        ),
    ),
    mutant(
        "a lower acknowledgement lowers the floor",
        "S2",
        60,
        ("kv.state.sessions:Sessions.attempt", "if ack > session.floor:", "if ack != session.floor:"),
        focus={"nodes": 3},
    ),
    mutant(
        "a session id is only the nonce",
        "S1",
        40,
        ("kv.state.sessions:Sessions.open", 'b"%b-%d-%d" % (nonce, *revision)', "nonce"),
        focus={"nodes": 3},
    ),
    mutant(
        "a repeated sequence number runs again",
        "S2",
        20,
        ("kv.state.sessions:Sessions.attempt", "if noted is not None:", "if False:"),
        focus={"nodes": 3},
    ),
    mutant(
        "a transaction in a session is not recorded",
        "S2",
        40,
        (
            "kv.apply.transactions:run_transaction_once",
            "lambda: run_transaction(space, commands, position, count),\n    )",
            "lambda: OVER_BUDGET,\n    )\n"
            "    return run_transaction(space, commands, position, count) if got is OVER_BUDGET else got",
        ),
        ("kv.apply.transactions:run_transaction_once", "return run_once(", "got = run_once("),
        focus={"nodes": 3},
    ),
    scripted(
        "a jump of the leader's wall clock moves log time",
        "S6",
        "raft/test_clock.py",
        ("raft.core:Core.tell_time", "wall_ms if steady_ms is None else steady_ms", "wall_ms"),
    ),
    scripted(
        "a session id omits the position in its entry",
        "S1",
        "kv/state/test_sessions.py::TestIds",
        (
            "kv.state.sessions:Sessions.open",
            'b"%b-%d-%d" % (nonce, *revision)',
            'b"%b-%d" % (nonce, revision[0])',
        ),
    ),
    scripted(
        "a command with an oversized reply is not recorded as done",
        "S2",
        "kv/state/test_sessions.py::TestOnce",
        (
            "kv.state.sessions:Sessions.keep",
            "session.done[sequence] = note",
            "if note.reply is not NOT_KEPT: session.done[sequence] = note",
        ),
    ),
    scripted(
        "a restart changes the order in which sessions expire",
        "S4",
        "kv/state/test_sessions.py::TestExpiry",
        ("kv.state.sessions:Sessions.load", "sessions.sort(key=lambda session: session.heard)", "pass"),
    ),
)
