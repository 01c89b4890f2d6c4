"""Lua 5.1 scripts as Redis 7.4 runs them: free of I/O, limited by a step budget, and deterministic.

`Script(source)` compiles a script for EVAL, and `Library(source)` a library for FUNCTION LOAD. Both raise
LuaSyntaxError with the text of the error reply. The `run` method of a script, or of one of a library's
`functions`, returns a reply or raises ScriptError, after which the caller must roll back the script's writes.

* compiler/ parses Lua and generates Python source from it.
* runtime/ has what the generated code needs: values, operators, patterns, errors and limits.
* stdlib/ has the libraries that a script can call: `string`, `table`, `redis`, `cjson` and the others.

The design is described in docs/architecture/scripts.md.
"""

from balsadb.lua.execution import ScriptError
from balsadb.lua.functions import Library
from balsadb.lua.runtime.failure import LuaSyntaxError
from balsadb.lua.runtime.host import Forms, Host
from balsadb.lua.runtime.records import Kept
from balsadb.lua.script import Script

__all__ = ["Forms", "Host", "Kept", "Library", "LuaSyntaxError", "Script", "ScriptError"]
