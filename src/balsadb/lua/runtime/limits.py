"""What a script may use. All replicas must agree on these, so none is an option of a node (rule S4)."""

from __future__ import annotations

from typing import Final

SOURCE_BYTES_MAX: Final = 128 * 1024
"""Length of a script's text."""
LINES_MAX: Final = 20_000
"""Lines of Python that a script may become. A usual line of Lua is three to ten."""
LINE_STEPS: Final = 600
"""What such a line costs if the script itself has made the text,"""
SOURCE_STEPS: Final = 200
"""and what each byte of that text does."""
STEPS_MAX: Final = 4_000_000
"""What one run may take. An operation is a step or some, and so are BYTES_A_STEP bytes of new memory."""
BYTES_A_STEP: Final = 16
"""New memory that costs as much as a step."""
SHORT_BYTES_MAX: Final = 64
"""Strings up to here are paid for by the operation that makes them."""
REST_A_STEP: Final = 8
"""Values of `...` that cost a step when they are handed on."""
WORD_STEPS: Final = 2
FREE_WORDS: Final = 4
WORD_BYTES_A_STEP: Final = 128
"""What each word of a command costs behind the first ones, and how many bytes of all words cost a step."""
ITEM_STEPS: Final = 4
"""The commands of a run may look at one item for this many steps that it may take. A legacy run pays them."""
DEPTH_MAX: Final = 2_000
"""Calls inside one another."""
LIBRARY_CALL_DEPTH: Final = 10
"""What a call counts for that a library function or a metamethod makes: 200 of them are possible, as in
Lua."""
WORD_BYTES_MAX: Final = 8 * 1024 * 1024
"""Length of a word of a command that it gives, as for clients."""
REPLY_DEPTH_MAX: Final = 100
"""Tables inside one another that a script may return."""
REPLY_BYTES_MAX: Final = 64 * 1024 * 1024
"""Bytes of all strings in its reply, as for other commands. One string can stand there many times."""

SYNTAX_LEVELS_MAX: Final = 200
"""Blocks and expressions inside one another, as in Lua."""
BLOCKS_MAX: Final = 80
"""Blocks inside one another in one function. Python reads no more than 100."""
LOOPS_MAX: Final = 15
"""Loops inside one another in one function. Python compiles no more than 20 with what is around and in
them."""
CHAIN_MAX: Final = 200
"""Operators, calls and fields in a row, each of which takes what stands to its left."""
LOCALS_MAX: Final = 200
"""Local variables that can be seen at one place of a function, as in Lua."""
UPVALUES_MAX: Final = 60
"""Variables of surrounding functions that a function uses, as in Lua."""
