"""The flags with which a command reaches the servers: their addresses and its credentials.

A command has one parameter `contact`, which `with_contact` expands into `--servers`, `--user` and related
flags. The password comes from a file or an environment variable, because every user of the machine can read
command-line arguments.
"""

from __future__ import annotations

import functools
import inspect
import os
from collections.abc import Callable
from typing import Annotated, Any

import typer

from balsadb.cli.flags import Servers, optional, set_parameters, talks
from balsadb.client.config.credentials import Credentials, make_credentials
from balsadb.client.config.resolution import Target, find_target
from balsadb.client.config.servers import SERVERS_VARIABLE
from balsadb.client.config.tls import CA_VARIABLE, SYSTEM, from_environment
from balsadb.client.tools.contact import Contact
from balsadb.errors import UsageError
from balsadb.util.certs_directory import CERTS_VARIABLE, find_files
from balsadb.util.password_file import PASSWORD_VARIABLE, read_password, read_password_file

_USER_VARIABLE = "BALSADB_USER"
_FILE_VARIABLE = "BALSADB_PASSWORD_FILE"

User = Annotated[
    str | None,
    typer.Option("--user", metavar="NAME", envvar=_USER_VARIABLE, help="Log in as.  [default: default]"),
]
PasswordFile = Annotated[
    str | None,
    typer.Option(
        "--password-file",
        metavar="FILE",
        envvar=_FILE_VARIABLE,
        help=f"File with the password, which {PASSWORD_VARIABLE} may also hold.",
    ),
]


def find_credentials(user: str | None, password_file: str | None) -> Credentials | None:
    """Return the credentials, or None without a password. Raises UsageError."""
    password: bytes | None = None
    if password_file is not None:
        password = read_password_file(password_file)
    elif given := os.environ.get(PASSWORD_VARIABLE):
        password = read_password(os.fsencode(given), PASSWORD_VARIABLE)
    elif user is None and (directory := os.environ.get(CERTS_VARIABLE)):
        file = find_files(directory).get("password_file")
        password = None if file is None else read_password_file(file)
    if password is None and user is not None:
        raise UsageError(f"--user needs a password; give it with --password-file FILE or {PASSWORD_VARIABLE}")
    return make_credentials(user, password)


def _is_flag(value: str | None, variable: str) -> bool:
    """Tell whether an option's value comes from the command line, and not from its variable."""
    return value is not None and value != os.environ.get(variable)


def _login_with_url(
    url: Target, is_flag: bool, user: str | None, password_file: str | None
) -> Credentials | None:
    """Return the credentials. A login in a URL on the command line outranks the variables."""
    has_flags = _is_flag(user, _USER_VARIABLE) or _is_flag(password_file, _FILE_VARIABLE)
    if url.password is not None and is_flag and not has_flags:
        return make_credentials(url.username, url.password)
    keeps_user = _is_flag(user, _USER_VARIABLE) if is_flag else user is not None
    if url.username is not None and url.password is None and not keeps_user:
        user = url.username
    return find_credentials(user, password_file) or make_credentials(url.username, url.password)


def with_contact(command: Callable[..., Any]) -> Callable[..., Any]:
    """Replace a command's parameter `contact` with the flags for servers, credentials and TLS."""

    def make(servers: str | None, user: str | None, password_file: str | None) -> Contact:
        if "://" not in (servers or os.environ.get(SERVERS_VARIABLE, "")):
            return Contact(servers, find_credentials(user, password_file))
        target = find_target(servers)
        if target.tls and from_environment() is None:
            os.environ[CA_VARIABLE] = SYSTEM  # like a Clerk, trust the system's CAs for a TLS URL
        return Contact(
            servers, _login_with_url(target, _is_flag(servers, SERVERS_VARIABLE), user, password_file)
        )

    flags = {"servers": Servers, "user": User, "password_file": PasswordFile}
    return talks(_replace(command, "contact", make, flags))


def _replace(
    command: Callable[..., Any], name: str, make: Callable[..., Any], flags: dict[str, Any]
) -> Callable[..., Any]:
    """Replace parameter `name` with `flags` in the signature that Typer reads; `make` builds its value."""
    signature = inspect.signature(command, eval_str=True)

    @functools.wraps(command)
    def run(**given: Any) -> Any:
        given[name] = make(**{flag: given.pop(flag) for flag in flags})
        return command(**given)

    parameters = []
    for parameter in signature.parameters.values():
        if parameter.name == name:
            parameters += [optional(flag, annotation) for flag, annotation in flags.items()]
        else:
            parameters.append(parameter.replace(kind=inspect.Parameter.KEYWORD_ONLY))
    set_parameters(run, parameters)
    return run
