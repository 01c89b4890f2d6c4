"""Scripts in Lua 5.1, as Redis 7.4 runs them: pure, counted, and the same on every node.

`Script(source)` reads what EVAL runs, and `Library(source)` what FUNCTION LOAD keeps. Both raise
LuaSyntaxError with the text of the reply. The `run` of a script, or of one of a library's `functions`,
returns a reply or raises ScriptError, after which nothing that it has written may stay. How it works:
docs/architecture/scripts.md.
"""

from balsadb.lua.execution import ScriptError
from balsadb.lua.functions import Library
from balsadb.lua.runtime.failure import LuaSyntaxError
from balsadb.lua.runtime.host import Forms, Host
from balsadb.lua.runtime.records import Kept
from balsadb.lua.script import Script

__all__ = ["Forms", "Host", "Kept", "Library", "LuaSyntaxError", "Script", "ScriptError"]
