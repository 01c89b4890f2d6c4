"""Which of a URL, the flags and the variables gives a command its login."""

import pytest
import typer
from typer.testing import CliRunner

from balsadb.cli.contact import with_contact
from balsadb.client.tools.contact import Contact

app = typer.Typer()


@app.command()
@with_contact
def whoami(contact: Contact) -> None:
    login = contact.credentials
    print(login.username, login.password if isinstance(login.password, str) else login.password.decode())


@pytest.mark.parametrize(
    ("flags", "variables", "login"),
    [
        ("--servers redis://alice:url@a", {"PASSWORD": "variable"}, "alice url"),
        ("--servers redis://alice:url@a", {"USER": "bob", "PASSWORD": "variable"}, "alice url"),
        ("--servers redis://alice@a", {"PASSWORD": "variable"}, "alice variable"),
        ("--servers redis://alice@a", {"USER": "bob", "PASSWORD": "variable"}, "alice variable"),
        ("--servers redis://alice@a --user bob", {"PASSWORD": "variable"}, "bob variable"),
        ("", {"SERVERS": "redis://alice@a", "PASSWORD": "variable"}, "alice variable"),
        ("", {"SERVERS": "redis://alice:url@a"}, "alice url"),
    ],
)
def test_the_command_line_outranks_the_variables(flags, variables, login):
    environment = {f"BALSADB_{name}": variables.get(name) for name in ("SERVERS", "USER", "PASSWORD")}
    assert CliRunner().invoke(app, flags.split(), env=environment).stdout == f"{login}\n"
