"""Flags that several commands share."""

from __future__ import annotations

import functools
import inspect
import os
from collections.abc import Callable
from typing import Annotated, Any

import typer

from balsadb.client.tls import CA_VARIABLE, CERT_VARIABLE, KEY_VARIABLE
from balsadb.util.certs_directory import CERTS_VARIABLE, find_files

Servers = Annotated[
    str | None,
    typer.Option(
        "--servers",
        metavar="HOST:PORT,...",
        envvar="BALSADB_SERVERS",
        help="Where clients reach the servers; a port may be a range.  [default: 127.0.0.1:7001-7003]",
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
Json = Annotated[bool, typer.Option("--json", envvar="BALSADB_JSON", help="Print JSON.")]

Certs = Annotated[
    str | None,
    typer.Option(
        "--certs",
        metavar="DIR",
        envvar=CERTS_VARIABLE,
        help="A directory from balsadb certs; it replaces the TLS flags and --password-file.",
    ),
]

_TLS_FLAGS = {
    CA_VARIABLE: ("--tls-ca", 'The CAs of the servers\' certificates; "system": those of this machine.'),
    CERT_VARIABLE: ("--tls-cert", "The certificate for servers that ask for one."),
    KEY_VARIABLE: ("--tls-key", "Its private key."),
}


def talks(command: Callable[..., None]) -> Callable[..., None]:
    """Add the TLS flags to a command that connects to servers.

    Their values are copied into the BALSADB_TLS_* environment variables, where the connection code reads
    them.
    """

    @functools.wraps(command)
    def run(*args: Any, **options: Any) -> None:
        files = {}
        if directory := options.pop("certs"):
            os.environ[CERTS_VARIABLE], files = directory, find_files(directory, "tls_ca")
        for variable in _TLS_FLAGS:
            name = variable.lower()
            if value := options.pop(name) or files.get(name.removeprefix("balsadb_")):
                os.environ[variable] = value
        command(*args, **options)

    signature = inspect.signature(command, eval_str=True)
    parameters = [
        inspect.Parameter(
            variable.lower(),
            inspect.Parameter.KEYWORD_ONLY,
            default=None,
            annotation=Annotated[str | None, typer.Option(flag, metavar="FILE", envvar=variable, help=text)],
        )
        for variable, (flag, text) in _TLS_FLAGS.items()
    ]
    parameters.insert(
        0, inspect.Parameter("certs", inspect.Parameter.KEYWORD_ONLY, default=None, annotation=Certs)
    )
    run.__signature__ = signature.replace(parameters=[*signature.parameters.values(), *parameters])  # type: ignore[attr-defined]
    run.__annotations__ = {p.name: p.annotation for p in run.__signature__.parameters.values()}  # type: ignore[attr-defined]
    return run
