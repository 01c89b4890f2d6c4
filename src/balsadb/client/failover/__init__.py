"""A Redis connection that survives the loss of its node, without I/O.

connection.py            `FailoverConnection`: passes each command to one of the next four, and finishes it
pipeline.py              starts reads and writes, and keeps all commands in order
state_commands.py        runs AUTH, SELECT, SUBSCRIBE, WATCH and the like
blocking.py              runs blocking and administrative commands
transaction_commands.py  runs MULTI and EXEC
policy.py                how long a call waits, and what follows its failure
held_call.py             repeats a failed call, if the policy says so
routes.py                how each command is run
state.py                 the login, database, subscriptions and so on, as the handshake that restores them
transaction.py           the commands between MULTI and EXEC, which are sent as a whole
replies.py               the replies, in the order of their commands
position.py              where a subscriber's messages go on after a move
pushes.py                which replies answer no command
"""
