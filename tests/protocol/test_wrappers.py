"""Unwrapping ONCE and ACL.AS."""

from __future__ import annotations

import pytest

from balsadb.protocol.wrappers import inner_name, run_as_database, unwrap_once, unwrap_run_as


@pytest.mark.parametrize("name", [b"ONCE", b"once", b"OnCe"])
def test_a_once_is_unwrapped_in_any_letter_case(name):
    argv = [name, b"id", b"2", b"1", b"INCR", b"a"]
    assert unwrap_once(argv) == [b"INCR", b"a"]
    assert inner_name(argv) == b"INCR"
    assert unwrap_run_as(argv) is argv


def test_a_run_as_names_its_command_and_database():
    argv = b"ACL.AS reader 7 3 GET a".split()
    assert unwrap_run_as(argv) == [b"GET", b"a"]
    assert (inner_name(argv), run_as_database(argv)) == (b"GET", 3)
    assert unwrap_once(argv) is argv


@pytest.mark.parametrize("line", [b"", b"MSET a 1 b 2", b"ONCE id 2 1", b"ONCE.EXEC id 2 1 0"])
def test_a_command_that_wraps_none_is_returned_without_a_copy(line):
    argv = line.split()
    assert unwrap_once(argv) is argv
    assert unwrap_run_as(argv) is argv


def test_a_once_without_a_command_has_no_inner_name():
    assert inner_name(b"ONCE id 2 1".split()) == b""
