"""Flags that several commands share."""

from __future__ import annotations

import functools
import inspect
import os
from collections.abc import Callable, Iterable
from typing import Annotated, Any

import typer

from balsadb.cli.own_node import own_flags
from balsadb.client.config.tls import CA_VARIABLE, CERT_VARIABLE, KEY_VARIABLE
from balsadb.settings.serve import SETTINGS
from balsadb.settings.setting import Setting
from balsadb.settings.values import flag
from balsadb.util.certs_directory import CERTS_VARIABLE, find_files
from balsadb.util.password_file import PASSWORD_VARIABLE

Servers = Annotated[
    str | None,
    typer.Option(
        "--servers",
        metavar="HOST:PORT,...",
        envvar="BALSADB_SERVERS",
        help="Where clients reach the servers; a port may be a range.  [default: 127.0.0.1:7001-7003, or the "
        "nodes and credentials of the file in BALSADB_CONFIG]",
    ),
]
Seconds = Annotated[
    float,
    typer.Option("--timeout", metavar="SECONDS", envvar="BALSADB_TIMEOUT", min=0.01, help="How long to try."),
]
Database = Annotated[
    int | None,
    typer.Option(
        "-n",
        "--db",
        metavar="N",
        envvar="BALSADB_DB",
        min=0,
        help="The database.  [default: that of a URL, or 0]",
    ),
]
HttpPorts = Annotated[
    str | None,
    typer.Option(
        "--from",
        metavar="HOST:PORT,...",
        envvar="BALSADB_FROM",
        help="HTTP ports to take it from.  [default: those that the servers name, of followers first]",
    ),
]
Without = Annotated[
    list[str] | None,
    typer.Option(
        metavar="SHARD", help="Do without the keys of this shard. May be repeated.", show_default=False
    ),
]
Json = Annotated[bool, typer.Option("--json", help="Print JSON.")]


def option(setting: Setting) -> Any:
    """Return the flag, with its variable, for a setting of a server."""
    variable = setting.variable
    return typer.Option(
        flag(setting.name), metavar=setting.metavar or None, envvar=variable, help=setting.help
    )


def optional(name: str, annotation: Any) -> inspect.Parameter:
    """Return the parameter for a flag whose default is None."""
    return inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=None, annotation=annotation)


def set_parameters(command: Callable[..., Any], parameters: Iterable[inspect.Parameter]) -> None:
    """Replace the signature from which Typer makes a command's flags."""
    signature = command.__signature__ = inspect.Signature(list(parameters))  # type: ignore[attr-defined]
    command.__annotations__ = {one.name: one.annotation for one in signature.parameters.values()}


_TLS_FLAGS = {
    CA_VARIABLE: ("--tls-ca", 'The CAs of the servers\' certificates; "system": those of this machine.'),
    CERT_VARIABLE: ("--tls-cert", "The certificate for servers that ask for one."),
    KEY_VARIABLE: ("--tls-key", "Its private key."),
}


def _take_own_flags(options: dict[str, Any]) -> None:
    """Fill in the flags that are not given from the settings of this machine's node."""
    has_login = options.get("user") or os.environ.get(PASSWORD_VARIABLE)
    own = own_flags()
    if options.get("certs") not in (None, own.get("certs")):  # it replaces all of the node's credentials
        own = {name: value for name, value in own.items() if name == "servers"}
    for name, value in own.items():
        if name in options and not options[name] and not (name == "password_file" and has_login):
            options[name] = value


def talks(command: Callable[..., None]) -> Callable[..., None]:
    """Add the TLS flags to a command that connects to servers.

    Their values are copied into the BALSADB_TLS_* environment variables, where the connection code reads
    them.
    """

    @functools.wraps(command)
    def run(*args: Any, **options: Any) -> None:
        if not options.get("servers"):
            _take_own_flags(options)
        files = {}
        if directory := options.pop("certs"):
            os.environ[CERTS_VARIABLE], files = directory, find_files(directory, "tls_ca")
        for variable in _TLS_FLAGS:
            name = variable.lower()
            if value := options.pop(name) or files.get(name.removeprefix("balsadb_")):
                os.environ[variable] = value
        command(*args, **options)

    parameters = [*inspect.signature(command, eval_str=True).parameters.values()]
    parameters.append(optional("certs", Annotated[str | None, option(SETTINGS["certs"])]))
    for variable, (name, text) in _TLS_FLAGS.items():
        file = typer.Option(name, metavar="FILE", envvar=variable, help=text)
        parameters.append(optional(variable.lower(), Annotated[str | None, file]))
    set_parameters(run, parameters)
    return run
