"""Resource limits of scripts. All replicas must agree on them, so none is a node option (rule S4)."""

from __future__ import annotations

from typing import Final

SOURCE_BYTES_MAX: Final = 1024 * 1024
"""Maximum size of a script's source."""
CHUNK_NAME_BYTES_MAX: Final = 1_024
"""From feature level 6 on, `load` and `loadstring` keep this much of a name, which only errors show."""
LINES_MAX: Final = 200_000
"""Maximum number of generated Python lines. A typical line of Lua becomes three to ten."""
FUNCTION_LINES_MAX: Final = 20_000
"""Maximum number of generated lines of one function, since compiling a function can't be suspended."""
LEGACY_SOURCE_BYTES_MAX: Final = 128 * 1024
LEGACY_LINES_MAX: Final = 20_000
"""The limits on source and generated lines below feature level 4."""
LINE_STEPS: Final = 600
"""Steps charged per generated Python line when a script calls `load` or `loadstring`."""
SOURCE_STEPS: Final = 200
"""Steps charged per source byte when a script calls `load` or `loadstring`."""
SCRIPT_STEPS: Final = 100_000_000
"""The default step budget of a script or function. An operation costs a step or a few; allocating
BYTES_A_STEP bytes costs one."""
SCRIPT_STEPS_MIN: Final = 100_000
SCRIPT_STEPS_MAX: Final = 1_000_000_000
"""The range of the setting `script-max-steps`. The maximum keeps a script from running so long that the
watchdog, which ends a stuck process, would stop every node."""
STEPS_MAX: Final = 4_000_000
"""The step budget for loading a library, and of a script or function below feature level 4."""
BYTES_A_STEP: Final = 16
"""Allocating this many bytes costs a script one step of its budget."""
SCRIPT_MEMORY: Final = 512 * 1024 * 1024
SCRIPT_MEMORY_MIN: Final = 1024 * 1024
UNLIMITED_MEMORY: Final = 1 << 50
"""The default and the range of the setting `script-max-memory`, which applies from feature level 5 on."""
TABLE_BYTES: Final = 128
ELEMENT_BYTES: Final = 160
FUNCTION_BYTES: Final = 384
"""What a new table, element and function count towards a script's memory, on every build of Python. An
element includes a number or a short string; an upvalue counts as one too."""
FRAME_BYTES: Final = 768
"""The memory of a new coroutine, and of each call in which it is suspended."""
REMOVED_BYTES: Final = 96
"""The memory of an element that was set to nil. Its table keeps the key."""
SLOT_BYTES: Final = 32
"""The memory of a value in a list outside tables, such as `...`."""
STRING_BYTES_MAX: Final = 256 * 1024 * 1024
"""Maximum length of a string, from feature level 4 on. It bounds the time to copy a string, during which a
script can't be suspended."""
SHORT_BYTES_MAX: Final = 64
"""Strings up to this length cost no steps beyond those of the operation that creates them."""
REST_A_STEP: Final = 8
"""Passing on `...` costs one step per this many values."""
ARGUMENT_STEPS: Final = 2
FREE_ARGUMENTS: Final = 4
ARGUMENT_BYTES_A_STEP: Final = 128
"""A command that a script calls costs ARGUMENT_STEPS for each argument after the first FREE_ARGUMENTS, plus
one step per ARGUMENT_BYTES_A_STEP bytes of arguments."""
ITEM_STEPS: Final = 4
"""A script's commands may read at most (step budget / ITEM_STEPS) elements in total. From feature level 4 on,
these reads use up no steps; below it, each element costs this many steps."""
DEPTH_MAX: Final = 2_000
"""Maximum call depth."""
LIBRARY_CALL_DEPTH: Final = 10
"""A call from a library function, or to a metamethod, counts as this many levels of call depth. So 200 such
calls can nest within DEPTH_MAX, as in Lua."""
ARGUMENT_BYTES_MAX: Final = 8 * 1024 * 1024
"""Maximum size of a command argument, the same as for clients. The host may allow more."""
REPLY_DEPTH_MAX: Final = 100
"""Maximum nesting depth of the tables that a script returns."""
REPLY_BYTES_MAX: Final = 64 * 1024 * 1024
"""Maximum total size of the strings in a script's reply, as for other commands. The step budget alone would
not bound it, since a reply can repeat one string many times. The host may allow more."""

SYNTAX_LEVELS_MAX: Final = 200
"""Maximum nesting depth of blocks and expressions, as in Lua."""
BLOCKS_MAX: Final = 80
"""Maximum nesting depth of blocks in one function. Python allows 100 levels of indentation."""
LOOPS_MAX: Final = 15
"""Maximum nesting depth of loops in one function. Python allows 20 nested blocks, including
generated ones.
"""
CHAIN_MAX: Final = 200
"""Maximum length of a left-associative chain of operators, calls and index expressions."""
LOCALS_MAX: Final = 200
"""Maximum number of local variables in scope at once in a function, as in Lua."""
UPVALUES_MAX: Final = 60
"""Maximum number of upvalues of a function, as in Lua."""
