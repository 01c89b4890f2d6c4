"""There is one way to say where the servers are."""

from __future__ import annotations

import typer

from balsadb.cli.main import app

WITHOUT_SERVERS = {"demo", "inspect", "restore", "serve", "sim"} | {
    f"certs {one}" for one in ("init", "add", "client", "renew")
}
"""Commands that start servers or work on files."""


def flags_by_command(group, prefix=""):
    for name, command in group.commands.items():
        if hasattr(command, "commands"):
            yield from flags_by_command(command, f"{prefix}{name} ")
        else:
            yield prefix + name, {flag: one for one in command.params for flag in one.opts}


def test_every_command_that_talks_to_servers_takes_the_same_flag():
    found = dict(flags_by_command(typer.main.get_command(app)))
    assert {"backup", "import", "member add"} < found.keys()
    assert {name for name, flags in found.items() if "--servers" not in flags} == WITHOUT_SERVERS
    same = [flags["--servers"] for flags in found.values() if "--servers" in flags]
    assert len({(flag.envvar, flag.metavar, flag.help) for flag in same}) == 1
