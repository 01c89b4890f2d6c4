"""The settings of `balsadb serve`, each declared once.

    serve.py     `ServeConfig`: every setting with its default, its help and its parser
    setting.py   what such a declaration holds
    values.py    the parsers

The flag, the variable and the key in the file all follow from the declaration: `--peer-listen`,
`BALSADB_PEER_LISTEN` and `peer-listen`. Every `balsadb` command loads this package to build its flags, so it
imports no part of the server. `server/config/` checks settings against each other.
"""
