"""The fault plan of a run: which faults occur and how often, derived from the seed.

This is swarm testing (Groce et al. 2012): each run disables a random half of the fault types. If one type of
fault masks a bug, by stopping the cluster before the bug shows, the runs without that fault find it.
"""

from __future__ import annotations

import random

import msgspec

from balsadb.kv.protocol.features import NEWEST, OLDEST_SERVED

DRIFT_MAX = 0.07
"""A slow clock and a fast one then differ by the 15 % that leases allow for."""


class FaultPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The faults of one run. Probabilities are per message or per write; rates are per simulated minute."""

    nodes: int = 3
    delay_us_min: int = 100
    delay_us_max: int = 1_000
    loss: float = 0.0
    duplication: float = 0.0
    straggling: float = 0.0
    """Probability that a message is held back for up to a second, so that it arrives out of order."""
    partitions: float = 0.0
    """Network partitions per minute: symmetric, one-way, rings and single links."""
    coups: float = 0.0
    """Times per minute that the leader's messages are dropped or held back for about one election."""
    resets: float = 0.0
    """Resets of connections between servers, per minute. Both servers are notified."""
    clogs: float = 0.0
    """Times per minute that a link holds back all messages for a while and then delivers them."""
    crashes: float = 0.0
    """Process kills per minute. Unsynced writes survive in the page cache."""
    crashes_in_writes: float = 0.0
    """Probability of a crash during a log write; a hundred times higher if the write changes the term."""
    relapses: float = 0.0
    """Probability that a machine loses power right after its process has restarted."""
    power_losses: float = 0.0
    """Power losses of one machine per minute. Unsynced writes are lost or torn."""
    all_down: float = 0.0
    """Power losses of the whole cluster per minute."""
    pauses: float = 0.0
    """Process pauses per minute."""
    sync_us_min: int = 100
    sync_us_max: int = 500
    slow_sync: float = 0.0
    """Probability that a sync takes up to two seconds."""
    failing_disk: float = 0.0
    """Probability that a file operation fails, which stops the process (rule W4)."""
    interrupted_starts: float = 0.0
    """Probability that a process is killed during recovery."""
    full_disks: float = 0.0
    """Times per minute that a disk is full for a while."""
    bit_flips: float = 0.0
    """Bit flips per minute on the disk of a stopped server. Only a minority of the servers is affected."""
    transfers: float = 0.0
    """Leadership transfers requested per minute."""
    changes: float = 0.0
    """Requests per minute for membership changes or leadership transfers, sent to random servers."""
    state_losses: float = 0.0
    """Times per minute that a stopped server loses its state store but not its log. Only a minority is
    affected.
    """
    clock_jumps: float = 0.0
    """Wall clock jumps per minute, of up to an hour in either direction."""
    leases: bool = False
    """Turns `read-leases` on."""
    lease_clients: bool = False
    """Some clients ask for read leases, and a leader answers their lone reads at once."""
    lease_switches: float = 0.0
    """Times per minute that `read-leases` is turned off, and soon on again."""
    ambushes: float = 0.0
    """Times per minute that a leader is replaced as quickly as promises allow, while it has a lease."""
    lone_reads: bool = False
    """The Clerks mostly send lone reads in quick succession, which they confirm with followers."""
    standbys: bool = False
    """Standbys join, 100 ms away from all other servers."""
    stops_clocks: bool = False
    """A paused server's clocks stand still. No lease would survive that."""
    clock_drift: float = 0.0
    """The fraction by which a machine's clocks run fast or slow."""
    raises: float = 0.0
    """Probability that a command of `workloads.prober` raises: on all servers, on some, or intermittently."""
    drifts: float = 0.0
    """Probability that a command of `workloads.prober` has a different result on one server."""
    slow_commands: float = 0.0
    """Probability that a command is delayed, and so suspended, each time it counts units of work."""
    long_reads: float = 0.0
    """Probability that a read counts as long, and so runs on a read view. Adds `workloads.long_reads`."""
    slice_ends: float = 1.0
    """Probability that such a command or read has used up its time slice whenever it checks."""
    scaled_limits: bool = False
    """Scales down the limits at which entries, requests and reads are split (`sim.scaling`)."""
    election_ticks: int = 50
    """Raft's election timeout in ticks. A short one causes many elections."""
    padding_bytes: int = 0
    """Maximum size of filler values written alongside the workload, so that log writes span many sectors."""
    small_checkpoints: bool = False
    """Checkpoint after a few keys and compact the log after a few entries, so lagging followers need
    snapshots.
    """
    collecting: bool = True
    """Whether servers may briefly delay commands to batch them. If not, a lone command gets its own entry."""
    log_bytes_max: int = 0
    """The `snapshot-log-bytes` of all servers. With 0, each picks its log compaction thresholds at random."""
    users: bool = False
    """Adds the workload that creates and deletes an ACL user, `workloads.users`."""
    types: bool = False
    """Adds the workload on all data types, `workloads.types`."""
    any_command: bool = False
    """Adds the workload of random commands from the command table, `workloads.any_command`."""
    clerks: bool = False
    """Adds the workload of applications that use a Clerk, `workloads.clerks`."""
    proxy: bool = False
    """Adds the workload of a proxy and its clients, `workloads.proxy`."""
    proxy_only: bool = False
    """Leaves out the clients that every other run has, and shortens the safety phase."""
    proxy_cuts: float = 0.0
    """Probability that a connection from the proxy to a node is cut after a send."""
    proxy_pauses: float = 0.0
    """Pauses of the proxy's process per minute."""
    flawless: bool = False
    """No command through the proxy may fail. Only for a plan whose only faults are the proxy's."""
    patient: bool = False
    """The proxy's clients have no timeout of their own, so some block for longer than a session lasts."""
    gapless: bool = False
    """Adds the workload of pipelined writes on HEARTBEAT connections, `workloads.gapless`."""
    feeds: bool = False
    """Adds the workload of blocking commands, subscribers and change feeds, `workloads.feeds`."""
    bulk: bool = False
    """Runs `workloads.bulk` instead of the other workloads, except for `types` and `any_command`."""
    shards: bool = False
    """Splits database 1 off, which Clerks and a proxy use, instead of the other workloads (`sim.shards`)."""
    spreads: int = 0
    """With `shards`, how often database 1 is spread instead."""
    divides: bool = False
    """Whether the spreads let clients divide commands."""
    searches: bool = False
    """Adds clients that change documents and indexes, and search them (`sim.search`)."""
    level: int = NEWEST
    """The feature level that the servers announce. With `searches`, they are upgraded during the run."""
    losses: int = 0
    """With `shards`, how often the new shard loses all its machines and is abandoned."""
    small_caches: bool = False
    """Use tiny log entry caches and batches, so that entries are often read back from disk (rule B2)."""
    outages: int = 0
    """Runs this many long outages instead of the other workloads and faults (`sim.outages`)."""
    length: int = 1
    """Multiplies the time with faults, or the number of outages."""
    cluster_id: str = "cluster of the simulator"


def draw(rng: random.Random, nodes: int | None = None, lease_clients: float = 0.3) -> FaultPlan:
    """Return a random fault plan. `lease_clients` is the probability that some clients ask for leases."""

    def some(strengths: tuple[float, ...]) -> float:
        return rng.choice(strengths) if rng.random() < 0.5 else 0.0

    # Draw some options from a copy of `rng`, so that existing seeds keep their values for all other options.
    aside = random.Random()
    aside.setstate(rng.getstate())
    changes = aside.choice((20.0, 60.0)) if aside.random() < 0.25 else 0.0
    users = aside.random() < 0.15
    types = aside.random() < 0.25
    clerks = aside.random() < 0.15
    feeds = aside.random() < 0.2
    bulk = aside.random() < 0.08
    any_command = aside.random() < 0.3
    raises = aside.choice((0.01, 0.1)) if aside.random() < 0.25 else 0.0
    drifts = aside.choice((0.005, 0.03)) if aside.random() < 0.15 else 0.0
    slow_commands = aside.choice((0.0005, 0.003, 0.02)) if aside.random() < 0.5 else 0.0
    gapless = aside.random() < 0.2
    proxy = aside.random() < 0.1
    proxy_cuts = aside.choice((0.0, 0.02, 0.1))
    proxy_pauses = aside.choice((0.0, 0.0, 10.0, 30.0))
    long_reads = aside.choice((0.1, 0.5)) if aside.random() < 0.3 and not bulk else 0.0
    slow = rng.random() < 0.3
    plan = FaultPlan(
        nodes=nodes or rng.choice((1, 3, 3, 3, 3, 5, 5, 7, 2, 4)),
        delay_us_max=rng.choice((300, 1_000, 5_000, 30_000)),
        loss=some((0.01, 0.05, 0.2)),
        duplication=some((0.01, 0.1, 0.5)),
        straggling=some((0.01, 0.05, 0.2)),
        partitions=some((6.0, 20.0, 60.0)),
        coups=some((30.0, 120.0)),
        resets=some((6.0, 30.0)),
        clogs=some((6.0, 30.0)),
        crashes=some((6.0, 20.0, 60.0)),
        crashes_in_writes=some((0.001, 0.005)),
        relapses=some((0.2, 0.5)),
        power_losses=some((6.0, 20.0)),
        all_down=some((3.0, 8.0)),
        pauses=some((6.0, 30.0)),
        sync_us_max=2_000 if slow else 500,
        slow_sync=some((0.01, 0.1)),
        failing_disk=some((0.0005, 0.002)),
        interrupted_starts=some((0.1, 0.5)),
        full_disks=some((3.0, 10.0)),
        bit_flips=some((3.0, 20.0)),
        transfers=some((10.0, 60.0)),
        state_losses=some((3.0, 10.0)),
        clock_jumps=some((10.0, 60.0)),
        election_ticks=rng.choice((50, 20, 10)),
        padding_bytes=int(some((700, 5_000))),
        small_caches=rng.random() < 0.5,
        small_checkpoints=rng.random() < 0.6,
        changes=changes,
        users=users,
        types=types,
        clerks=clerks,
        proxy=proxy,
        proxy_cuts=proxy_cuts,
        proxy_pauses=proxy_pauses,
        gapless=gapless,
        feeds=feeds,
        bulk=bulk,
        any_command=any_command,
        raises=raises,
        drifts=drifts,
        slow_commands=slow_commands,
        long_reads=long_reads,
        scaled_limits=True,
    )
    has_setting = aside.random() < 0.2
    leased = _with_leases(plan, aside)
    if aside.random() < lease_clients:
        switches = leased.lease_switches if has_setting else 0.0
        return msgspec.structs.replace(
            leased, leases=has_setting, lease_switches=switches, lease_clients=True
        )
    return leased if has_setting else plan


def _with_leases(plan: FaultPlan, rng: random.Random) -> FaultPlan:
    switches, drift = rng.choice((0.0, 30.0, 120.0)), rng.choice((0.0, DRIFT_MAX, DRIFT_MAX))
    ambushes = rng.choice((0.0, 30.0, 120.0))
    return msgspec.structs.replace(
        plan, leases=True, lease_switches=switches, clock_drift=drift, ambushes=ambushes
    )


def draw_for_leases(seed: int) -> FaultPlan:
    """Return the plan of a seed, with read leases on and at least three servers."""
    plan = draw(random.Random(seed))
    plan = msgspec.structs.replace(plan, nodes=max(3, plan.nodes))
    return _with_leases(plan, random.Random(f"lease plan of {seed}"))


def draw_for_confirmed_reads(seed: int) -> FaultPlan:
    """Return a plan in which Clerks confirm reads while leaders and members change. Some have a split."""
    rng = random.Random(f"confirmation plan of {seed}")
    return FaultPlan(
        clerks=True,
        lone_reads=True,
        stops_clocks=True,
        shards=seed % 8 == 5,
        nodes=rng.choice((3, 3, 3, 5, 2, 4)),
        election_ticks=rng.choice((20, 50)),
        delay_us_max=rng.choice((300, 1_000, 5_000)),
        ambushes=rng.choice((0.0, 60.0)),
        coups=rng.choice((30.0, 90.0)),
        partitions=rng.choice((0.0, 20.0)),
        crashes=rng.choice((0.0, 20.0)),
        bit_flips=rng.choice((0.0, 10.0)),
        pauses=rng.choice((10.0, 60.0)),
        transfers=rng.choice((0.0, 30.0)),
        changes=rng.choice((0.0, 30.0, 120.0)),
    )


def draw_for_standbys(seed: int) -> FaultPlan:
    """Return the plan of a seed, with standbys."""
    return msgspec.structs.replace(draw(random.Random(seed)), standbys=True)


def draw_for_shards(seed: int) -> FaultPlan:
    """Return the plan of a seed with a split. Most have few servers, since the newcomers are more."""
    plan, rng = draw(random.Random(seed)), random.Random(f"shard plan of {seed}")
    nodes = min(plan.nodes, rng.choice((1, 3, 3, 3, 3, 5)))
    return msgspec.structs.replace(
        plan,
        shards=True,
        nodes=nodes,
        election_ticks=max(20, plan.election_ticks),  # heartbeats would take most of the time
    )


def draw_for_searches(seed: int) -> FaultPlan:
    """Return a plan whose only workload is searches. In one of twenty, their database is split off instead.

    Faults that only stall the cluster are left out, so that most of the time goes into searches.
    """
    if seed % 20 == 3:
        return msgspec.structs.replace(draw_for_shards(seed), searches=True)
    rng = random.Random(f"search plan of {seed}")
    nodes = rng.choice((1, 1, 1, 3, 3))
    return FaultPlan(
        searches=True,
        proxy_only=True,
        level=rng.choice((OLDEST_SERVED, NEWEST)),
        nodes=nodes,
        election_ticks=20,
        partitions=rng.choice((0.0, 10.0)),
        crashes=rng.choice((20.0, 50.0)),
        power_losses=rng.choice((0.0, 10.0)),
        state_losses=rng.choice((0.0, 10.0)),
        transfers=rng.choice((0.0, 20.0)),
        raises=rng.choice((0.0, 0.0, 0.03)) if nodes == 1 else 0.0,
        slow_commands=rng.choice((0.0, 0.002)),
        long_reads=rng.choice((0.0, 0.2)),
        slice_ends=0.002,
        small_checkpoints=True,
        scaled_limits=True,
    )


def draw_for_spreads(seed: int) -> FaultPlan:
    """Return the plan of a seed with one or two spreads. Splits cover large groups and diverged states."""
    plan, rng = draw_for_shards(seed), random.Random(f"spread plan of {seed}")
    return msgspec.structs.replace(
        plan,
        spreads=rng.choice((1, 1, 1, 2)),
        divides=rng.random() < 0.8,
        nodes=min(plan.nodes, rng.choice((1, 3, 3))),
        raises=0.0,
        drifts=0.0,
    )


def draw_for_losses(seed: int) -> FaultPlan:
    """Return the plan of a seed in which a shard is abandoned. No other fault destroys data or members."""
    rng = random.Random(f"loss plan of {seed}")
    return msgspec.structs.replace(
        draw_for_spreads(seed),
        losses=rng.choice((1, 1, 1, 2)),
        spreads=rng.choice((0, 1)),
        election_ticks=30,
        bit_flips=0.0,
        state_losses=0.0,
        changes=0.0,
        padding_bytes=0,
        long_reads=0.0,
    )


def draw_for_outages(seed: int) -> FaultPlan:
    """Return the plan of a seed with long outages, between which the cluster is healthy."""
    rng = random.Random(f"outage plan of {seed}")
    return FaultPlan(
        outages=rng.choice((1, 1, 2)),
        delay_us_max=rng.choice((300, 1_000, 5_000)),
        proxy_cuts=rng.choice((0.0, 0.0, 0.1)),
        small_checkpoints=rng.random() < 0.2,
    )


def draw_for_proxy(seed: int) -> FaultPlan:
    """Return a plan whose only workload is the proxy. One in five has a healthy cluster."""
    plan, rng = draw(random.Random(seed)), random.Random(f"proxy plan of {seed}")
    if rng.random() < 0.2:
        plan = FaultPlan(flawless=True, proxy_cuts=0.05, proxy_pauses=rng.choice((0.0, 30.0)))
    others = ("users", "types", "any_command", "clerks", "gapless", "feeds", "bulk")
    return msgspec.structs.replace(
        plan,
        nodes=min(plan.nodes, 3) if rng.random() < 0.9 else plan.nodes,
        election_ticks=max(20, plan.election_ticks),  # heartbeats would take most of the time
        proxy=True,
        proxy_only=True,
        padding_bytes=0,
        raises=0.0,
        drifts=0.0,
        long_reads=0.0,
        **dict.fromkeys(others, False),
    )
