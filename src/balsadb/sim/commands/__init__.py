"""Generates random calls of all commands, for the simulator and for `tests/fuzz/commands/`."""

from balsadb.sim.commands.generator import CALLABLE, CommandGenerator, is_repeatable

__all__ = ["CALLABLE", "CommandGenerator", "is_repeatable"]
