"""The client port: from the bytes of a command to a request for the replica, and back.

net/       connections, flow control, limits and timeouts
dispatch/  commands become requests for the replica
commands/  the commands that a node answers without the log
services/  subscriptions, tracking, MONITOR, the slow log
context/   the state of one connection

Each package imports only those listed below it.
"""
