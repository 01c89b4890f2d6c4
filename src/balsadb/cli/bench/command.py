"""The command `balsadb bench` and its flags. `run.py` does the work."""

from __future__ import annotations

from typing import Annotated

import typer

from balsadb.cli.contact import with_contact
from balsadb.cli.flags import Json
from balsadb.client.tools.contact import Contact
from balsadb.errors import UsageError


@with_contact
def bench(
    contact: Contact,
    operation: Annotated[
        list[str] | None,
        typer.Option(
            metavar="set|get|append|incr|mixed",
            help="What to do; several, one after the other, by repeating it. mixed is half set, half get.  "
            "[default: set, get]",
        ),
    ] = None,
    clients: Annotated[int, typer.Option(metavar="N", min=1, max=10_000, help="How many connections.")] = 64,
    pipeline: Annotated[
        int, typer.Option(metavar="N", min=1, max=4096, help="Commands that each has in flight.")
    ] = 1,
    seconds: Annotated[
        float, typer.Option(metavar="SECONDS", min=0.1, help="How long to measure each operation.")
    ] = 10.0,
    keys: Annotated[
        int, typer.Option(metavar="N", min=1, max=10**9, help="Number of keys, chosen uniformly.")
    ] = 10_000,
    value_bytes: Annotated[
        int,
        typer.Option(
            metavar="BYTES",
            min=0,
            max=8 * 1024 * 1024,
            help="Random bytes of what set writes and append appends.",
        ),
    ] = 256,
    leader: Annotated[
        bool, typer.Option("--leader", help="All clients at the leader, as by default.")
    ] = False,
    spread: Annotated[bool, typer.Option("--spread", help="Spread clients over all servers.")] = False,
    rate: Annotated[
        float | None,
        typer.Option(min=0.001, metavar="N", help="Begin N operations a second, whatever the servers do."),
    ] = None,
    keep: Annotated[bool, typer.Option("--keep", help="Do not remove the keys at the end.")] = False,
    as_json: Json = False,
) -> None:
    """Benchmark a running cluster, and print its throughput and latency.

    The benchmark only touches keys with the prefix bench:RANDOM:, and removes them at the end. Its clients
    are plain Redis connections without retries: each error reply is counted, and makes the exit status 1.
    Ctrl-C stops early and prints the results so far.

    Without --rate, each client sends its next command when it gets a reply, so a server stall counts as only
    one slow operation per client. With --rate, operations are scheduled at that rate and latency counts from
    the scheduled time, so a stall counts for every operation that it delays (no coordinated omission).
    Latencies are accurate to 0.4 %.

    \b
    balsadb bench
    balsadb bench --servers db1:7001,db2:7001,db3:7001 --spread --clients 300 --seconds 60
    balsadb bench --operation incr --operation mixed --pipeline 16
    balsadb bench --operation set --rate 5000 --json
    """
    from balsadb.cli.bench import run as commands

    if leader and spread:
        raise UsageError("--leader and --spread exclude each other")
    options = commands.BenchOptions(
        operations=operation or ("set", "get"),
        clients=clients,
        pipeline=pipeline,
        seconds=seconds,
        keys=keys,
        value_bytes=value_bytes,
        spread=spread,
        rate=rate,
        keep=keep,
    )
    if status := commands.bench(contact, options, as_json):
        raise typer.Exit(status)
