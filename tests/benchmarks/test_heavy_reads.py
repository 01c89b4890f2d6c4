"""The catalogue of heavy reads covers the command table, and its reads find their data."""

import pytest

from balsadb.kv.commands.table import COMMANDS, Kind
from heavy_data import DataSet
from heavy_mixes import draw
from heavy_reads import BOUNDED, CURSOR, catalogue
from kv.conftest import Fed, plain

DATA = DataSet(0.001)
READS = catalogue(DATA)


def test_every_read_command_is_either_heavy_or_bounded():
    table = {name for name, one in COMMANDS.items() if one.kind is Kind.READ and not one.is_internal}
    heavy = {argv[0] for read in READS for argv in read.commands} - {b"MULTI", b"EXEC"}
    assert heavy | BOUNDED == table
    assert not heavy & BOUNDED


def test_names_are_unique():
    assert len({read.name for read in READS}) == len(READS)


@pytest.mark.parametrize("count", [2, 10, 60])
def test_a_seed_decides_the_mixes_and_they_have_every_read(count):
    mixes, same, other = (list(draw(READS, count, 100, 20, seed)) for seed in (1, 1, 2))
    assert mixes == same != other
    assert {read.name for mix in mixes for read in mix.reads} == {read.name for read in READS}
    assert all(len(mix.reads) <= mix.readers <= 100 for mix in mixes)
    assert any(mix.builds and mix.restarts for mix in mixes)


@pytest.mark.slow
def test_every_read_finds_its_data():
    fed = Fed()
    for argv in DATA.commands():
        assert not str(fed.do(argv)).startswith("-"), argv[:2]
    for read in READS:
        reply = None
        for argv in read.commands[1:-1] if read.name.startswith("MULTI") else read.commands:
            reply = plain(fed.machine.read([b"%d" % reply[-1] if word == CURSOR else word for word in argv]))
            assert not str(reply).startswith("-"), read.name
            assert (reply in (None, 0, [], [0], b"[]", [b"0", []])) == read.name.endswith(":rare"), read.name
