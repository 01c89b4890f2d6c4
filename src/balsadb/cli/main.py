"""The commands of `balsadb` and their flags.

Only the settings of `serve` and `proxy`, and the flags that say how to connect, have environment variables.
So an exported one never chooses an action. Each command imports its implementation only when it runs.
"""

from __future__ import annotations

import copy
import sys
from typing import Annotated

import typer

from balsadb.cli import certificates as certs
from balsadb.cli.bench.command import bench
from balsadb.cli.contact import with_contact
from balsadb.cli.failing import sentences
from balsadb.cli.flags import Database, HttpPorts, Json, Seconds, Without
from balsadb.cli.member import command as member
from balsadb.cli.migration import export, import_
from balsadb.cli.proxy import proxy
from balsadb.cli.recover.command import recover
from balsadb.cli.redis_server import refuse_redis_flags
from balsadb.cli.serve.command import serve
from balsadb.cli.serve.grouped_help import GroupedHelp
from balsadb.cli.shard import command as shard
from balsadb.cli.streams import open_standard_streams
from balsadb.cli.upgrade import command as upgrade
from balsadb.client.tools.contact import Contact
from balsadb.util.exit_status import FAILED, NO_ANSWER
from balsadb.version import __version__, is_compiled

app = typer.Typer(
    name="balsadb",
    no_args_is_help=True,
    add_completion=True,
    pretty_exceptions_enable=False,
    rich_markup_mode=None,  # plain-text help starts faster than Rich's, and is easier to pipe and copy
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 110},
)

app.add_typer(member.app, name="member")
app.add_typer(shard.app, name="shard")
app.add_typer(upgrade.app, name="upgrade")
app.add_typer(certs.app, name="certs")
Key = Annotated[str, typer.Argument(metavar="KEY", show_default=False)]
Value = Annotated[str, typer.Argument(metavar="VALUE", show_default=False)]
Silence = Annotated[
    float,
    typer.Option(
        metavar="SECONDS",
        envvar="BALSADB_TIMEOUT",
        min=0.01,
        help="How long a server may be silent; a disk may hang for twice as long.",
    ),
]


def main() -> None:
    """Run the command line, and exit with the command's status."""
    open_standard_streams()
    with sentences():
        refuse_redis_flags(sys.argv[1:])
        _narrowed(sys.argv[1:2])()


def _narrowed(first: list[str]) -> typer.Typer:
    """Return `app` with only the command that is named, since Typer takes 50 ms to build them all."""
    named = [one for one in app.registered_commands if [getattr(one.callback, "__name__", "")] == first]
    if not named or named[0].name:
        return app
    narrow = copy.copy(app)
    narrow.registered_commands, narrow.registered_groups = named, []
    return narrow


def _show_version(wanted: bool) -> None:
    if wanted:
        print(f"balsadb {__version__}{' (compiled)' if is_compiled() else ''}")
        raise typer.Exit


@app.callback()
def balsadb(
    version: Annotated[
        bool, typer.Option("--version", is_eager=True, callback=_show_version, help="Show the version.")
    ] = False,
) -> None:
    """BalsaDB, a fault-tolerant, linearizable key-value database that speaks the Redis protocol.

    \b
    balsadb demo                       three servers on this machine
    balsadb put greeting hello         talk to them
    balsadb status                     see who leads
    """


@app.command()
def demo(
    nodes: Annotated[
        int | None, typer.Option(metavar="N", min=1, help="How many servers.  [default: 3]")
    ] = None,
    directory: Annotated[
        str | None,
        typer.Option("--dir", metavar="DIR", help="Keep the data here, or use what is here again."),
    ] = None,
    base_port: Annotated[
        int | None,
        typer.Option(
            metavar="PORT", help="First client port; peers are 1000 above, HTTP 2000.  [default: 7001]"
        ),
    ] = None,
    shards: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            min=1,
            max=16,
            help="Give each of the databases 1 to N-1 as many servers of its own.  [default: 1]",
        ),
    ] = None,
) -> None:
    """Run a cluster of real processes on this machine.

    The cluster stops on Ctrl-C or when the terminal closes, and leaves no process behind.

    \b
    balsadb demo
    balsadb demo --nodes 5 --dir ./my-cluster --base-port 7101
    """
    from balsadb.cli.demo import demo as run

    run(nodes, directory, base_port, shards)


app.command(cls=GroupedHelp)(serve)
app.command()(proxy)


@app.command(context_settings={"allow_interspersed_args": False})
@with_contact
def shell(
    contact: Contact,
    command: Annotated[
        list[str] | None, typer.Argument(metavar="[COMMAND [ARGUMENT]...]", show_default=False)
    ] = None,
    db: Database = None,
    shard: Annotated[
        str | None,
        typer.Option(
            "--shard", metavar="NAME", help="The shard for CONFIG, INFO and other administrative commands."
        ),
    ] = None,
    errors: Annotated[
        bool, typer.Option("-e", "--errors", help="End with status 1 when a command has failed.")
    ] = False,
    timeout: Seconds = 10.0,
) -> None:
    """Run commands from an interactive prompt, from the arguments, or from standard input.

    The prompt completes commands, options and keys, and explains a command while you type it. The shell fails
    over between servers: when the leader dies, a command only takes a moment longer.

    \b
    balsadb shell
    balsadb shell HGETALL user:1
    balsadb shell --db 2 < commands.txt
    """
    from balsadb.cli.shell.prompt import shell as run

    if not run(contact, timeout, db, command or [], shard) and errors:
        raise typer.Exit(FAILED)


@app.command()
@with_contact
def get(key: Key, contact: Contact, db: Database = None, timeout: Seconds = 10.0) -> None:
    """Print the value of a key.

    If the key does not exist, nothing is printed and the exit status is 1. Status 3 means that the key could
    not be read: no server answers, or authentication failed.

    \b
    balsadb get greeting
    """
    from balsadb.cli import data

    with sentences(NO_ANSWER):
        found = data.get(contact, timeout, db, key)
    if not found:
        raise typer.Exit(FAILED)


@app.command()
@with_contact
def put(key: Key, value: Value, contact: Contact, db: Database = None, timeout: Seconds = 10.0) -> None:
    """Set a key to a value.

    \b
    balsadb put greeting hello
    balsadb put -- -key -value         what begins with a dash goes after --
    """
    from balsadb.cli import data

    data.put(contact, timeout, db, key, value)


app.command(name="set", short_help="The same as put.")(put)


@app.command()
@with_contact
def append(key: Key, value: Value, contact: Contact, db: Database = None, timeout: Seconds = 10.0) -> None:
    """Append to the value of a key and print its new length.

    \b
    balsadb append greeting ' world'
    """
    from balsadb.cli import data

    data.append(contact, timeout, db, key, value)


@app.command(name="del")
@with_contact
def delete(
    keys: Annotated[list[str], typer.Argument(metavar="KEY", show_default=False)],
    contact: Contact,
    db: Database = None,
    timeout: Seconds = 10.0,
) -> None:
    """Delete keys and print how many of them there were.

    \b
    balsadb del greeting farewell
    """
    from balsadb.cli import data

    data.delete(contact, timeout, db, keys)


@app.command()
@with_contact
def status(
    contact: Contact,
    timeout: Seconds = 2.0,
    as_json: Json = False,
    watch: Annotated[bool, typer.Option("--watch", help="Show it again every second.")] = False,
) -> None:
    """Show every server's role, term and replication progress.

    \b
    balsadb status
    balsadb status --watch
    balsadb status --json | jq '.servers[] | select(.role == "leader")'
    """
    from balsadb.cli import observe

    observe.status(contact, timeout, as_json, watch)


@app.command()
@with_contact
def doctor(contact: Contact, timeout: Seconds = 2.0, as_json: Json = False) -> None:
    """Say what is wrong with the cluster, and what to do about it.

    The exit status is 0 if nothing is wrong, 1 if something is wrong but the cluster still serves clients,
    and 3 if it does not serve clients or its data can't be trusted.

    \b
    balsadb doctor
    balsadb doctor --json | jq -r '.findings[].problem'
    """
    from balsadb.cli import doctor as doctoring

    raise typer.Exit(doctoring.doctor(contact, timeout, as_json))


@app.command()
@with_contact
def digest(contact: Contact, timeout: Seconds = 10.0, as_json: Json = False) -> None:
    """Check that all servers hold the same state.

    Every server hashes its whole replicated state at the same log index. The exit status is 1 if two hashes
    differ or only one of several servers answers, and 3 if no server answers.

    \b
    balsadb digest
    """
    from balsadb.cli.digest import digest as compare

    with sentences(NO_ANSWER):
        equal = compare(contact, timeout, as_json)
    if not equal:
        raise typer.Exit(FAILED)


app.command()(member.transfer)


@app.command()
@with_contact
def backup(
    file: Annotated[str, typer.Argument(metavar="FILE", show_default=False)],
    contact: Contact,
    source: HttpPorts = None,
    timeout: Silence = 90.0,
    verify: Annotated[bool, typer.Option("--verify", help="Check a file that is there, instead.")] = False,
    without: Without = None,
    as_json: Json = False,
) -> None:
    """Write all data of a running cluster into a new file.

    The backup is the state at one log index, and includes every write that was acknowledged before this
    command began. The file is verified before it is renamed to FILE.

    \b
    balsadb backup monday.balsa
    balsadb backup monday.balsa --servers db1:7001,db2:7001,db3:7001
    balsadb backup s3://backups/db/monday.balsa
    balsadb backup rest.balsa --without cache
    balsadb backup --verify monday.balsa
    """
    from balsadb.cli.backup import taking as commands

    if verify:
        if not commands.verify(file, timeout, as_json):
            raise typer.Exit(FAILED)
    else:
        commands.backup(file, source, contact, timeout, as_json, without or ())


@app.command()
def restore(
    paths: Annotated[list[str], typer.Argument(metavar="FILE|DIR...|s3://BUCKET/PREFIX", show_default=False)],
    id: Annotated[
        int | None, typer.Option(metavar="ID", envvar="BALSADB_ID", help="The new node's id.")
    ] = None,
    name: Annotated[
        str | None,
        typer.Option(metavar="HOST", envvar="BALSADB_NAME", help="Or its name, among the peers in --config."),
    ] = None,
    data_dir: Annotated[
        str | None,
        typer.Option(
            metavar="DIR", envvar="BALSADB_DATA_DIR", help="Its data directory; empty or not there."
        ),
    ] = None,
    cluster: Annotated[
        str | None,
        typer.Option(
            metavar="1=HOST:PORT,2=HOST:PORT,...",
            envvar="BALSADB_CLUSTER",
            help="Peer addresses of all members of the new cluster; the same text on every node.",
        ),
    ] = None,
    config: Annotated[
        str | None,
        typer.Option(
            metavar="FILE.toml",
            envvar="BALSADB_CONFIG",
            help="The node's configuration, which may hold all of these.",
        ),
    ] = None,
    at: Annotated[
        str | None,
        typer.Option(
            metavar="TIME",
            help="As 2026-12-21T16:05 in UTC: the newest backup up to then, or that moment of a node's data.",
        ),
    ] = None,
    only_list: Annotated[
        bool, typer.Option("--list", help="Show a directory's backups, and no more.")
    ] = False,
    one_shard: Annotated[
        bool, typer.Option("--one-shard", help="Accept that a node's data lacks other shards.")
    ] = False,
    without: Without = None,
    save: Annotated[
        str | None,
        typer.Option(
            metavar="FILE", help="Also write the directories' data as a backup, for the other nodes."
        ),
    ] = None,
    force: Annotated[
        bool, typer.Option("--force", help="Accept that the directories may lack acknowledged writes.")
    ] = False,
    timeout: Silence = 90.0,
) -> None:
    """Create the data directory for one node of a new cluster from a backup.

    Run this once for every node, each time with the same file, and then start all nodes. The new cluster gets
    its own id, and refuses the nodes of the old one.

    Given a directory or bucket, restore lists its backups and takes the newest. If that one is damaged or
    unreadable, or the backups come from several clusters, it stops and asks you to name a file.

    Given the data directory of a stopped node, restore can recover any point in time that the log still
    covers, and leaves that directory unchanged. The time of the restored data is printed.

    Given the directories of stopped shards, restore makes one cluster of them. To lose no write, it needs
    those of two out of three machines. The directory of a service stands for its shards too.

    \b
    balsadb restore monday.balsa --config balsadb.toml
    balsadb restore /mnt/backups --list
    balsadb restore /mnt/backups --at 2026-12-21T16:05 --config balsadb.toml
    balsadb restore /var/lib/balsadb.before --at 2026-12-21T16:05:30 --config balsadb.toml
    balsadb restore /mnt/db1 /mnt/db2 --save merged.balsa --config balsadb.toml
    balsadb restore s3://backups/db --config balsadb.toml
    """
    from balsadb.cli.backup import restore as commands

    if only_list:
        for path in paths:
            commands.list_saved(path, timeout)
        return
    settings = {"id": id, "name": name, "data_dir": data_dir, "cluster": cluster}
    commands.restore(
        commands.Source(paths, at, one_shard, without or (), force, save), settings, config, timeout
    )


app.command("import")(import_)
app.command()(export)
app.command()(recover)
app.command()(bench)


@app.command()
def inspect(
    directory: Annotated[str, typer.Argument(metavar="DIR", show_default=False)],
    keys: Annotated[bool, typer.Option("--keys", help="Print the keys, one on each line.")] = False,
    prefix: Annotated[str, typer.Option(metavar="TEXT", help="Only keys that begin with this.")] = "",
    get: Annotated[str | None, typer.Option(metavar="KEY", help="Print the value of a key.")] = None,
    types: Annotated[
        bool, typer.Option("--types", help="Count keys, elements and bytes of each type.")
    ] = False,
    db: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            envvar="BALSADB_DB",
            min=0,
            max=15,
            help="The database that --keys and --get look at.  [default: 0]",
        ),
    ] = None,
    as_json: Json = False,
    check: Annotated[bool, typer.Option("--check", help="Read all data, and name damaged keys.")] = False,
) -> None:
    """Show a data directory's identity, log, state and any damage. Read-only, so the node may be running.

    Keys and values are as of the last entry that this node knows to be committed. The exit status is 1 if a
    node could not start on the directory, or if --check finds something.

    \b
    balsadb inspect /var/lib/balsadb
    balsadb inspect /var/lib/balsadb --json
    balsadb inspect /var/lib/balsadb --keys --prefix user:
    balsadb inspect /var/lib/balsadb --get user:1 --db 3
    balsadb inspect /var/lib/balsadb --types
    balsadb inspect /var/lib/balsadb --check
    """
    from balsadb.cli import inspect as commands

    if check:
        sound = commands.check(directory, as_json)
    elif get is not None:
        sound = commands.get(directory, get, db or 0)
    elif keys or prefix:
        commands.keys(directory, prefix, db or 0)
        sound = True
    elif types:
        commands.types(directory, as_json)
        sound = True
    else:
        sound = commands.inspect(directory, as_json)
    if not sound:
        raise typer.Exit(FAILED)


@app.command()
def sim(
    seed: Annotated[
        int | None, typer.Option(metavar="N", min=0, help="Run this seed, or many from it on.")
    ] = None,
    runs: Annotated[int | None, typer.Option(metavar="N", min=1, help="Run this many seeds.")] = None,
    minutes: Annotated[
        float | None, typer.Option(metavar="MINUTES", min=0.01, help="Run seeds for this long.")
    ] = None,
    trace: Annotated[bool, typer.Option("--trace", help="Print every event of the seed.")] = False,
    jobs: Annotated[
        int | None, typer.Option(metavar="N", min=1, help="Processes to use.  [default: one per CPU]")
    ] = None,
    proxy: Annotated[bool, typer.Option("--proxy", help="Run only the proxy and its clients.")] = False,
    leases: Annotated[bool, typer.Option("--leases", help="Turn read leases on in every run.")] = False,
    splits: Annotated[bool, typer.Option("--splits", help="Split a database off in every run.")] = False,
    spreads: Annotated[bool, typer.Option("--spreads", help="Spread a database in every run.")] = False,
    searches: Annotated[bool, typer.Option("--searches", help="Compare searches with a model.")] = False,
    outages: Annotated[
        bool, typer.Option("--outages", help="Run long outages, foreign clusters and restores.")
    ] = False,
    losses: Annotated[bool, typer.Option("--losses", help="Abandon a lost shard in every run.")] = False,
    length: Annotated[
        int, typer.Option(metavar="N", min=1, max=100, help="Make each run N times as long.")
    ] = 1,
    confirmed_reads: Annotated[
        bool, typer.Option("--confirmed-reads", help="Let Clerks confirm lone reads with followers.")
    ] = False,
    standbys: Annotated[bool, typer.Option("--standbys", help="Add distant standbys.")] = False,
) -> None:
    """Run simulated clusters with injected faults, and check their safety and liveness.

    A seed determines the cluster, the faults and the clients, so the same seed always gives the same run. The
    exit status is 0 if all runs passed, 10 after a safety violation, 11 if a cluster made no progress after
    its faults ended, and 12 if a node crashed.

    \b
    balsadb sim --seed 42
    balsadb sim --seed 42 --trace
    balsadb sim --runs 500
    balsadb sim --minutes 30
    """
    from balsadb.cli import sim as simulator

    simulator.sim(
        seed,
        runs,
        minutes,
        trace,
        jobs,
        proxy,
        leases,
        splits,
        spreads,
        searches,
        outages,
        length,
        losses,
        confirmed_reads,
        standbys,
    )
