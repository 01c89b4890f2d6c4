"""Scripts in Lua 5.1, as Redis 7.4 runs them: pure, counted, and the same on every node.

`Script(source)` reads what EVAL runs, and `Library(source)` what FUNCTION LOAD keeps. Both raise
LuaSyntaxError with the text of the reply. The `run` of a script, or of one of a library's `functions`,
returns a reply or raises ScriptError, after which nothing that it has written may stay. How it works:
docs/architecture/scripts.md.
"""

from balsadb.kv.lua.execution import ScriptError
from balsadb.kv.lua.failure import LuaSyntaxError
from balsadb.kv.lua.functions import Library
from balsadb.kv.lua.host import Forms, Host
from balsadb.kv.lua.records import Kept
from balsadb.kv.lua.script import Script

__all__ = ["Forms", "Host", "Kept", "Library", "LuaSyntaxError", "Script", "ScriptError"]
