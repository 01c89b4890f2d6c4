"""Keys that share an id in 0.6.0: those that have collided are named, and the others are safe."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from balsadb.cli import inspect
from balsadb.cli.backup.taking import verify
from balsadb.errors import CommandError
from compatibility.make_copies import FIXTURE, KINDS, add, names, read
from compatibility.recording import Client, serving
from installed import unpack

COLLIDED = {f"collided:{kind}{suffix}" for kind in KINDS for suffix in ("", ":copy")}
pytestmark = pytest.mark.slow


def named(capsys) -> set[str]:
    return {flaw["key"] for flaw in json.loads(capsys.readouterr().out)["flaws"]} - {None}


def test_collided_keys_are_named_and_deleted_and_the_others_grow_independently(tmp_path, capsys):
    unpack(FIXTURE, tmp_path)
    data = tmp_path / "data"

    async def scenario() -> None:
        async with serving(data) as node:
            do = Client(node)
            assert await read(do, "list", "small:list") == ["base"]
            await do.back_up(tmp_path / "damaged.balsa")
            assert not verify(str(tmp_path / "damaged.balsa"), 30, True)
            assert named(capsys) == COLLIDED
            await do.checkpoint()
            assert not await asyncio.to_thread(inspect.check, str(data), True)
            assert named(capsys) == COLLIDED
            assert node.status().keys == 0  # the stored count is negative
            for kind in KINDS:
                with pytest.raises(CommandError, match=f"the key 'collided:{kind}' is damaged"):
                    await read(do, kind, f"collided:{kind}")
                for key in (f"small:{kind}", f"small:{kind}:copy", f"grown:{kind}:copy"):
                    await add(do, kind, key, names("copy" if key.endswith("copy") else "source"))
            assert await do("DEL", *COLLIDED) == len(COLLIDED)
        async with serving(data) as node:
            do = Client(node)
            for key in (f"{state}:{kind}" for state in ("small", "grown") for kind in KINDS):
                kind = key.partition(":")[2]
                assert await read(do, kind, key) == ["base", *names("source")]
                assert await read(do, kind, f"{key}:copy") == ["base", *names("copy")]
            assert await do("DBSIZE") == 4 * len(KINDS)
            await do.back_up(tmp_path / "sound.balsa")

    asyncio.run(scenario())
    assert inspect.check(str(data), False)
    assert verify(str(tmp_path / "sound.balsa"), 30, False)


def test_no_backup_of_a_release_has_a_flaw(capsys):
    backups = list(Path(__file__).parent.rglob("*.balsa"))
    assert len(backups) > 10
    for path in backups:
        assert verify(str(path), 30, True)
        assert "flaws" not in json.loads(capsys.readouterr().out)
