"""The client of one shard.

client.py          sends calls, and acts on the events of its connections
call_queue.py      the pending calls, and the order in which they are sent
session_keeper.py  opens, renews and closes the session
retry_rule.py      whether a failed attempt is retried, and what the caller is told if not
connections.py     which connection takes new calls
connector.py       whether a new connection may be used, and when to stop trying
"""
