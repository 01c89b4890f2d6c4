"""JSON documents: their text, paths into them, and how a key stores one."""
