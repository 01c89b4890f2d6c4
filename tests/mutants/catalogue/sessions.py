"""Exactly once: sessions and the time by which they end (rules S1, S2, S5, S6)."""

from mutants.catalogue.mutant import mutant, scripted

SESSIONS = (
    mutant(
        "sessions are not part of a checkpoint",
        "C1",
        40,
        (
            "kv.apply.machine:StateMachine.freeze",
            "checkpoint.sessions = self.sessions.freeze()",
            "self.sessions.freeze()",
        ),
        focus={"small_checkpoints": True, "nodes": 3, "crashes": 60.0},
    ),
    mutant(
        "a start forgets the sessions",
        "C1",
        40,
        (
            "kv.apply.machine:load_sessions",
            "base.sessions(),",
            "(),",
        ),
        focus={"small_checkpoints": True, "nodes": 3, "crashes": 60.0},
    ),
    mutant(
        "a session that a checkpoint holds changes under it",
        "C1",
        60,
        ("kv.state.sessions:Sessions._touch", "session = session.copy()", "pass"),
        focus={"small_checkpoints": True, "nodes": 3, "crashes": 60.0},
    ),
    mutant(
        "a checkpoint does not know when the term began",
        "S6",
        40,
        ("kv.apply.machine:StateMachine._metadata", "term_time_ms=self.sessions.term_ms,", ""),
        focus={"small_checkpoints": True, "nodes": 3, "crashes": 60.0},
    ),
    mutant(
        "sessions end by the local clock",
        "S6",
        20,
        (
            "replica.executor:Executor._apply_commands",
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
        "an id is the nonce alone",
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
        "a transaction in a session is not noted",
        "S2",
        40,
        (
            "kv.apply.execution:_run_transaction_once",
            "attempt.end(space, _run_transaction(space, commands, position, count))",
            "_run_transaction(space, commands, position, count)",
        ),
        focus={"nodes": 3},
    ),
    scripted(
        "a jump of the leader's clock shows in log time",
        "S6",
        "raft/test_clock.py",
        ("raft.core:Core.tell_time", "wall_ms if steady_ms is None else steady_ms", "wall_ms"),
    ),
    scripted(
        "a start takes a configuration that may yet be truncated",
        "M2",
        "replica/test_replica.py",
        ("replica.replica:Replica.__init__", "node.settled_configuration", "node.configuration"),
    ),
    scripted(
        "an id knows its entry and not its place in it",
        "S1",
        "kv/state/test_sessions.py::TestIds",
        (
            "kv.state.sessions:Sessions.open",
            'b"%b-%d-%d" % (nonce, *revision)',
            'b"%b-%d" % (nonce, revision[0])',
        ),
    ),
    scripted(
        "acknowledgements are ignored",
        "S2",
        "kv/state/test_sessions.py::TestOnce",
        ("kv.state.sessions:Sessions.attempt", "if ack > session.floor:", "if False:"),
    ),
    scripted(
        "what ran is forgotten with a reply that is too large",
        "S2",
        "kv/state/test_sessions.py::TestOnce",
        (
            "kv.state.sessions:Sessions.keep",
            "session.done[sequence] = note",
            "if note.reply is not NOT_KEPT: session.done[sequence] = note",
        ),
    ),
    scripted(
        "another command under the same number gets the first one's reply",
        "S2",
        "kv/state/test_sessions.py::TestOnce",
        ("kv.state.sessions:Sessions.attempt", "if noted.checksum != note.checksum:", "if False:"),
    ),
    scripted(
        "any sequence number may be used",
        "S2",
        "kv/state/test_sessions.py::TestOnce",
        ("kv.state.sessions:Sessions.attempt", "if sequence >= session.floor + SESSION_WINDOW:", "if False:"),
    ),
    scripted(
        "a command that did not run for want of room is noted as done",
        "S5",
        "kv/state/test_sessions.py::TestOnce",
        ("kv.commands.sessions:Attempt.end", "if reply is not OVER_BUDGET and", "if True and"),
    ),
    scripted(
        "one session keeps replies without a bound",
        "S2",
        "kv/state/test_sessions.py::TestOnce",
        ("kv.state.sessions:Sessions.keep", "session.bytes + size > SESSION_BYTES_MAX or ", ""),
    ),
    scripted(
        "a session that is due lives until its turn",
        "S5",
        "kv/state/test_sessions.py::TestExpiry",
        ("kv.state.sessions:Sessions._living", " or self._end_ms(session) <= self._now_ms", ""),
    ),
    scripted(
        "an outage ends all sessions",
        "S6",
        "kv/state/test_sessions.py::TestExpiry",
        ("kv.state.sessions:Sessions.clock", "if new_term:", "if False:"),
    ),
    scripted(
        "sessions come back from the disk in another order than they end in",
        "S4",
        "kv/state/test_sessions.py::TestExpiry",
        ("kv.state.sessions:Sessions.load", "sessions.sort(key=lambda session: session.heard)", "pass"),
    ),
    scripted(
        "one entry removes all that is due",
        "S5",
        "kv/commands/test_expiry.py",
        (
            "kv.apply.active_expiry:expire",
            "part.expire(index, now_ms, left)",
            "part.expire(index, now_ms, 10**9)",
        ),
    ),
    scripted(
        "a clock entry at every tick",
        "S6",
        "replica/test_clock.py",
        (
            "replica.own_entries:OwnEntries._move_clock",
            "if node.last_index != machine.applied_index:",
            "if False:",
        ),
    ),
    scripted(
        "no clock entry in an idle cluster",
        "S6",
        "replica/test_clock.py",
        ("replica.own_entries:OwnEntries._move_clock", "node.stamp_ms >= deadline", "False"),
    ),
)
