"""A Redis connection that survives the loss of its node, without I/O, for the proxy and `balsadb.redis`.

connection.py            `FailoverConnection`: passes each command to one of the next four, and finishes it
pipeline.py              starts reads and writes, and keeps all commands in order
state_commands.py        runs AUTH, SELECT, SUBSCRIBE, WATCH and the like
blocking.py              runs blocking and administrative commands
transaction_commands.py  runs MULTI and EXEC
ending.py                ends the commands when the client leaves or the proxy stops
put_back.py              undoes a pop whose client has left
sender.py                hands commands and the state to the core
routes.py                how each command is run
state.py                 the login, database, subscriptions and so on, as the handshake that restores them
transaction.py           the commands between MULTI and EXEC, which are sent as a whole
replies.py               the replies, in the order of their commands
outages.py               a client of the proxy that gives up, leaves or reconnects
workers.py               which clients of the proxy are job workers
job_formats.py           what the commands of Celery and RQ tell about their sender
held_call.py             repeats a worker's call, for example until the disks have room
declarations.py          lets Celery declare an existing queue on full disks
preparations.py          what a client stores once for each connection, and a restore may lose
bindings.py              binds Celery's queues again after a restore
resends.py               the writes that clients have abandoned
pushes.py                which replies answer no command
"""
