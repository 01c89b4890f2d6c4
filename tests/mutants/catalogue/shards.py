"""Splits and spreads (rules D1 to D11)."""

from mutants.catalogue.mutant import LOSSES, ROUGH_SPLITS, SPLITS, SPREADS, mutant, scripted

_ANY_INDEX = ("shards.birth:make_child", "fence is None or fence.index != parent.index", "fence is None")
_NO_WAIT = ("shards.newcomer:Newcomer._prepare", "replica.repair.is_confirmed(index)", "True")
_STAYS_IN_RAFT = ("server.home_watch:HomeWatch._learn", "self._replica.note_removed()", "pass")

SHARD_BUGS = (
    mutant(
        "ownership is checked only on arrival",
        "D1",
        60,
        (
            "kv.apply.execution:_is_guarded",
            "shards.guarded",
            "shards.foreign",
        ),
        focus=SPLITS,
    ),
    mutant(
        "a read does not check ownership",
        "D1",
        60,
        ("kv.apply.reads:run_read", "if is_guarded and", "if False and"),
        focus=SPLITS,
    ),
    mutant(
        "a read view does not check ownership",
        "D1",
        200,
        (
            "kv.apply.read_view:ReadView.read",
            "space.recover()",
            "space.recover(); space.change_state(shards=type(space.state).shards)",
        ),
        focus=SPLITS | {"long_reads": 1.0, "slow_sync": 0.1},
    ),
    mutant(
        "a blocked command stays at the parent",
        "D1",
        60,
        ("replica.requests.queues:_waits_in", "request.waits and", "False and"),
        (
            "replica.blocking.blocked:BlockedCommands.keep_sessions",
            "if session is None:",
            "if session is None: continue\n        if False:",
        ),
        focus=SPLITS,
    ),
    mutant(
        "a newcomer applies past the fence",
        "D2",
        60,
        ("replica.recovery.gate:ApplyGate._find_limit", "limit = self.held or _ALL", "limit = _ALL"),
        _ANY_INDEX,
        focus=SPLITS,
    ),
    mutant(
        "a newcomer copies a snapshot from after the fence",
        "D2",
        200,
        (
            "replica.applying.responder:Responder._follow_shards",
            "fence.index == self._machine.applied_index and ",
            "",
        ),
        _ANY_INDEX,
        _NO_WAIT,
        focus=ROUGH_SPLITS,
    ),
    mutant(
        "a split is decided before all newcomers have synced",
        "D3",
        20,
        (
            "shards.newcomer:Newcomer._prepare",
            "    if now_ms >= self._give_up_ms:",
            "    self._proposer.propose(b'PREPARED', b'%d' % index, b'%d' % replica.view.id)\n"
            "    if now_ms >= self._give_up_ms:",
        ),
        focus=SPLITS,
    ),
    mutant(
        "a newcomer acts on a decision that is not committed",
        "D3",
        100,
        (
            "shards.newcomer:Newcomer._judge",
            "if shards.find(own.key) is not None:",
            "if shards.find(own.key) or (shards.fence and self._proposer._request and "
            "len(shards.fence.prepared) == len(shards.fence.nodes) - 1):",
        ),
        focus=ROUGH_SPLITS,
    ),
    mutant(
        "a newcomer acts on a committed decision that a verdict skips",
        "D3",
        60,
        (
            "shards.newcomer:Newcomer.step",
            "if self._replica.is_broken or self._replica.gate.diverged:\n        pass",
            "if (fault := self._replica.gate.fault) and fault.command.upper() == 'RAFT.SHARD':\n"
            "        self._judge(self.child, 0)",
        ),
        focus=SPLITS | {"raises": 0.01},
    ),
    scripted(
        "a newcomer that was removed never learns of the decision",
        "D3",
        "sim/lab/test_lab_shards.py::test_a_newcomer_that_never_gets_the_decision_by_raft_asks_for_it",
        ("shards.newcomer:Newcomer._told", "if report is not None and", "if False and"),
    ),
    mutant(
        "only the leader of a fence aborts it",
        "D3",
        200,
        (
            "shards.parent:Parent.lead",
            "if fence is not None and now_ms >=",
            "if fence is not None and fence.index >= self._replica.node.core.state.first_index and now_ms >=",
        ),
        focus=ROUGH_SPLITS,
    ),
    mutant(
        "the child drops its parent's sessions",
        "D4",
        60,
        (
            "kv.apply.stored:_Shards.load",
            "    if source.metadata.shards !=",
            "    if not decode_map(source.metadata.shards).is_swept:\n"
            "        for session in space.state.sessions._by_id.values():\n"
            "            session.done.clear()\n"
            "    if source.metadata.shards !=",
        ),
        focus=SPLITS,
    ),
    mutant(
        "a retry at the child gets a new number",
        "D4",
        60,
        (
            "client.core.shard.session_keeper:SessionKeeper.change_shard",
            "    session = self.session\n",
            "    session = self.session\n"
            "    for call in self._queue.queued():\n"
            "        if call.session is not None:\n"
            "            call.sequence = call.session.next_number()\n",
        ),
        focus=SPLITS,
    ),
    mutant(
        "a write overtakes one that a fence has refused",
        "D4",
        200,
        ("kv.apply.execution:Execution._charge", "for one in HALTING", "for one in HALTING[:2]"),
        focus=SPLITS,
    ),
    mutant(
        "the child starts from its wall clock",
        "D5",
        20,
        ("shards.birth:make_child", "origins=(),", "origins=(), log_time_ms=0,"),
        focus=ROUGH_SPLITS,
    ),
    mutant(
        "home acknowledges a revocation before the other shards have it",
        "D6",
        20,
        ("replica.requests.shard_requests:ShardRequests.holds_replies", "if not any(", "if True or any("),
        focus=SPLITS,
    ),
    mutant(
        "a revocation during a fence does not reach the child",
        "D6",
        100,
        ("kv.commands.crossing:end_catalog_change", "fence=None", "fence=shards.fence"),
        focus=SPLITS,
    ),
    mutant(
        "a forwarded change runs again at home",
        "D6",
        200,
        (
            "shards.forwarding:Forwarding._make_nonce",
            "argv[1:3] if in_session else",
            "argv[1:3] if False else",
        ),
        focus=ROUGH_SPLITS,
    ),
    scripted(
        "a split during a backup goes unnoticed",
        "D7",
        "storage/backup/test_shards.py::test_a_split_that_home_has_not_heard_of_is_followed",
        (
            "storage.backup.coverage:Coverage.__init__",
            "[part.map for part in current]",
            "[current[0].map]",
        ),
    ),
    mutant(
        "a parent serves the slots that it has given away",
        "D8",
        20,
        ("kv.state.ownership:Slots.refuse", "if self.first <= slot < self.end:", "if self.first <= slot:"),
        focus=SPREADS,
    ),
    mutant(
        "a command that is blocked on a slot stays at the parent",
        "D8",
        100,
        ("replica.blocking.blocked:BlockedCommands.retry", "if is_affected(request):", "if False:"),
        (
            "replica.blocking.blocked:BlockedCommands.keep_sessions",
            "if session is None:",
            "if session is None: continue\n        if False:",
        ),
        focus=SPREADS,
    ),
    scripted(
        "a write that may have run is divided",
        "D9",
        "sim/lab/test_lab_shards.py::test_a_write_of_many_slots_whose_reply_is_lost_in_a_spread_runs_once",
        ("client.core.spread.placement:Placement._must_ask", "return call.is_open and", "return False and"),
    ),
    mutant(
        "CROSSSLOT takes precedence over a session's reply",
        "D9",
        100,
        ("kv.apply.foreign:_refuse_slots", "if may_run else None", "if True else None"),
        focus=SPREADS,
    ),
    mutant(
        "a write overtakes one that must be divided",
        "D9",
        200,
        ("kv.apply.execution:Execution._charge", "for one in HALTING", "for one in HALTING[:3]"),
        focus=SPREADS,
    ),
    mutant(
        "a write that moves to another shard's client gets a new number",
        "D9",
        100,
        ("client.core.spread.placement:Placement._move", "if has_divided and not call.is_open:", "if True:"),
        focus=SPREADS,
    ),
    mutant(
        "a shard answers for a range of slots that it no longer has",
        "D9",
        200,
        ("kv.apply.foreign:_refuse_slots", "and inner[1] in (OWN_SLOTS, slots.word)", ""),
        focus=SPREADS | {"spreads": 2},
    ),
    mutant(
        "a scan ends at the first shard",
        "D9",
        20,
        ("kv.commands.keys.scans:_scan", "= last_cursor if", "= 0 if"),
        focus=SPREADS,
    ),
    mutant(
        "a scan returns the keys of other shards",
        "D10",
        200,
        ("kv.state.own_keys:slice_keys", "if space.state.shards.spread and", "if False and"),
        focus=SPREADS | {"scaled_limits": True},
    ),
    scripted(
        "a sweep ends after its first batch",
        "D10",
        "kv/apply/test_spreading.py::test_foreign_keys_are_hidden_at_once_and_deleted_in_batches",
        ("kv.apply.sweeping:_delete_from", "return name", "return None"),
    ),
    mutant(
        "a node of an abandoned shard serves",
        "D11",
        20,
        ("replica.requests.shard_requests:ShardRequests.takes", "refusal is not None and", "False and"),
        _STAYS_IN_RAFT,
        focus=LOSSES,
    ),
    mutant(
        "a node of an abandoned shard votes and leads",
        "D11",
        100,
        _STAYS_IN_RAFT,
        focus=LOSSES | {"losses": 2},
    ),
    mutant(
        "a node opens its port before it has asked home",
        "D11",
        60,
        (
            "server.home_watch:HomeWatch.run",
            "    while not",
            "    self.has_looked.set()\n    await asyncio.sleep(1)\n    while not",
        ),
        focus=LOSSES,
    ),
    mutant(
        "the new log of an abandoned shard begins where the old one did",
        "D11",
        10,
        ("kv.apply.abandoning:_restarted", "+ INDEX_GAP + log_time_ms", "+ 1"),
        focus=LOSSES,
    ),
    mutant(
        "a client stays with the old log of an abandoned shard",
        "D11",
        20,
        ("client.core.cluster.cursor:Cursor._may_change_cluster", "return order > 0", "return False"),
        focus=LOSSES,
    ),
)
