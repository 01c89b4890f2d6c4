"""The table of docs/security.md: every cell is tried at a node that serves."""

from __future__ import annotations

import asyncio
import base64
import re
from pathlib import Path
from typing import NamedTuple

import msgspec
import pytest

from balsadb.server.auth import logins, passwords
from balsadb.server.peers.trust import Introduction, PeerTrust, Secrets
from balsadb.wire.frame import FrameDecoder, Proof, Refused, Welcome, encode_handshake
from server.auth.test_users import connected
from server.lone_node import lone_node

PAGE = Path(__file__).parents[3] / "docs" / "security.md"
SECRET = "0123456789abcdef" * 4
CALLERS = ("not logged in", "a user", "`default`", "another node")

WITHOUT = {
    "%R~app:*": "%W~app:*",
    "%W~app:*": "%R~app:*",
    "~app:*": "%R~app:*",
    "~*": "~app:*",
    "&news": "&x",
}
"""Of each right to keys or channels one that is not enough."""


class Row(NamedTuple):
    """One line of the table."""

    port: str
    what: str
    cells: dict[str, str]

    @property
    def commands(self) -> list[str]:
        return re.findall("`([^`]+)`", self.what)


def rows() -> list[Row]:
    section = PAGE.read_text().partition("## Who can do and see what\n")[2].partition("\n## ")[0]
    lines = [re.split(r"(?<!\\)\|", line)[1:-1] for line in section.splitlines() if line.startswith("| ")]
    head, *body = [[cell.strip().replace(r"\|", "|") for cell in line] for line in lines]
    assert tuple(head[2:]) == CALLERS
    return [Row(port, what, dict(zip(CALLERS, cells, strict=True))) for port, what, *cells in body]


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(passwords, "SCRYPT_N", 16)
    monkeypatch.setattr(logins, "FAILURE_SECONDS", 0.0)


class Place:
    """A node with a password and a peer secret, and callers of all kinds."""

    def __init__(self, node, admin) -> None:
        self.node, self.admin = node, admin
        self._users = 0

    async def user(self, permissions: str) -> str:
        """Make a user; returns what it logs in with."""
        self._users += 1
        assert await self.admin(f"ACL SETUSER u{self._users} on >word {permissions}") == b"+OK"
        return f"u{self._users} word"

    async def may(self, port: str, command: str, login: str = "") -> bool:
        """Tell whether a caller is let do something."""
        return await (self._http if port == "HTTP" else self._client)(command, login)

    async def _client(self, command: str, login: str) -> bool:
        async with connected(self.node, login) as client:
            reply = await client(command)
            return not (isinstance(reply, bytes) and reply.startswith((b"-NOAUTH", b"-NOPERM")))

    async def _http(self, command: str, login: str) -> bool:
        host, port = self.node.config.http_listen.split(":")
        reader, writer = await asyncio.open_connection(host, int(port))
        name, _, password = login.rpartition(" ")
        pair = base64.b64encode(f"{name}:{password}".encode()).decode()
        shown = f"Authorization: Basic {pair}\r\n" if login else ""
        writer.write(f"{command} HTTP/1.1\r\nHost: x\r\n{shown}\r\n".encode())
        status = int((await asyncio.wait_for(reader.readline(), 20)).split()[1])
        writer.close()
        assert status in (200, 401, 403, 503), (command, status)
        return status < 400 or status == 503

    async def is_believed(self, trust: PeerTrust) -> bool:
        """Greet the node as another one would that has this to prove its identity."""
        admission = self.node._admission
        hello = msgspec.structs.replace(admission.hello(1), node_id=2, store_id=b"2" * 16)
        introduction = Introduction(trust, hello)
        host, port = self.node.config.peer_listen.split(":")
        reader, writer = await asyncio.open_connection(host, int(port))
        decoder, said = FrameDecoder(handshake=True), introduction.hello
        try:
            while not isinstance(said, Welcome | Refused):
                writer.write(encode_handshake(said))
                frames = []
                while not frames:
                    data = await asyncio.wait_for(reader.read(65_536), 10)
                    assert data
                    frames = list(decoder.feed(data))
                said = frames[0] if isinstance(frames[0], Refused) else introduction.take(frames[0])
                if isinstance(said, Proof):
                    decoder.expect_greeting()
        finally:
            writer.close()
        return isinstance(said, Welcome)


async def check(place: Place, row: Row, command: str) -> None:
    """Try what a row says of a command."""
    cells = row.cells
    assert await place.may(row.port, command) == (cells["not logged in"] == "yes")
    assert await place.may(row.port, command, "default secret") == (cells["`default`"] == "yes")
    permissions = cells["a user"].strip("`")
    if permissions == "yes":
        assert await place.may(row.port, command, await place.user(""))
        return
    assert await place.may(row.port, command, await place.user(permissions))
    for needed in permissions.split():  # each of them is needed: everything else is not enough
        rest = f"~* -{needed[1:]}" if needed.startswith("+") else WITHOUT[needed]
        assert not await place.may(row.port, command, await place.user(f"+@all {rest}")), rest


@pytest.mark.slow
def test_every_cell_of_the_table_is_true(tmp_path):
    secret, password = tmp_path / "secret", tmp_path / "password"
    for file, text in ((secret, SECRET), (password, "secret")):
        file.write_text(text + "\n")
        file.chmod(0o600)

    async def run() -> None:
        settings = {"password_file": str(password), "peer_secret_file": str(secret)}
        async with lone_node(tmp_path / "data", **settings) as node, connected(node, "secret") as admin:
            place, tried = Place(node, admin), 0
            for row in rows():
                for command in row.commands if row.port != "peer" else ():
                    await check(place, row, command)
                    tried += 1
            assert tried >= 17
            (peer,) = [row for row in rows() if row.port == "peer"]
            assert list(peer.cells.values()) == ["no", "no", "no", "yes"]
            # A peer without the secret is refused; a user's password is of no use there.
            assert not await place.is_believed(PeerTrust())
            assert await place.is_believed(PeerTrust(secrets=Secrets(str(secret))))

    asyncio.run(asyncio.wait_for(run(), 100))


@pytest.mark.slow
def test_without_a_password_file_every_client_is_default(tmp_path):
    async def run() -> None:
        async with lone_node(tmp_path / "data") as node:
            place = Place(node, None)
            for row in rows():
                for command in row.commands if row.port != "peer" else ():
                    assert await place.may(row.port, command), command

    asyncio.run(asyncio.wait_for(run(), 60))
